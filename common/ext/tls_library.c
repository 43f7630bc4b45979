/* See tls_library.h. */
#include "common/ext/tls_library.h"

#include <dlfcn.h>
#include <stddef.h>

#include "common/core/str.h"

#define LIBRARY "libgnutls.so.30"

struct tls_library tls;

static const struct symbol {
	const char *name;
	size_t at;
} symbols[] = {
#define TLS_ROW(name) { #name, offsetof(struct tls_library, name) },
	TLS_SYMBOLS(TLS_ROW)
#undef TLS_ROW
};

enum err_code tls_library_open(struct err *err)
{
	static void *library;
	if (library != NULL)
		return ERR_OK;
	void *found = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);
	if (found == NULL)
		return err_set(err, ERR_STATE, 0,
			"TLS needs GnuTLS (Debian: apt-get install libgnutls30): %s", dlerror());
	for (unsigned i = 0; i < ARRAY_LEN(symbols); i++) {
		void *symbol = dlsym(found, symbols[i].name);
		if (symbol == NULL)
			return err_set(err, ERR_STATE, 0, LIBRARY " has no %s", symbols[i].name);
		*(void **)((char *)&tls + symbols[i].at) = symbol;
	}
	int rc = tls.gnutls_global_init();
	if (rc < 0)
		return err_set(err, ERR_STATE, 0, "TLS: %s", tls.gnutls_strerror(rc));
	library = found;
	return ERR_OK;
}

enum err_code tls_library_try_pair(
	const char *cert, const char *key, const char *password, struct err *err)
{
	gnutls_certificate_credentials_t c;
	enum err_code opened = tls_library_open(err);
	if (opened != ERR_OK)
		return opened;
	if (tls.gnutls_certificate_allocate_credentials(&c) < 0)
		return err_set(err, ERR_NOMEM, 0, "TLS");
	int rc = tls.gnutls_certificate_set_x509_key_file2(
		c, cert, key, GNUTLS_X509_FMT_PEM, password, 0);
	tls.gnutls_certificate_free_credentials(c);
	return rc < 0 ? err_set(err, ERR_INVAL, 0, "%s", tls.gnutls_strerror(rc)) : ERR_OK;
}
