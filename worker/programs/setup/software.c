/* What a cluster needs of this machine besides PostgreSQL's programs: its locale, and the libraries
 * that it preloads. Changes nothing on the machine. pgregent-setup. */
#include <langinfo.h>
#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/params.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/setup/setup.h"

#define PORTABLE_LOCALE "C.UTF-8"
#define LOCALE_ADVICE	"(Debian: dpkg-reconfigure locales; RPM: a package glibc-langpack)"

/* ---- the locale ---- */

enum locale_state { LOCALE_MISSING, LOCALE_OTHER_ENCODING, LOCALE_UTF8 };

static enum locale_state locale_state(const char *name)
{
	/* newlocale also takes a path, and a list of categories. */
	bool plain = name[0] != '\0' && strlen(name) < LIMIT_NAME && strpbrk(name, "/;=") == NULL;
	locale_t locale = plain ? newlocale(LC_ALL_MASK, name, (locale_t)0) : (locale_t)0;
	if (locale == (locale_t)0)
		return LOCALE_MISSING;
	bool utf8 = str_eq(nl_langinfo_l(CODESET, locale), "UTF-8");
	freelocale(locale);
	return utf8 ? LOCALE_UTF8 : LOCALE_OTHER_ENCODING;
}

/* An empty environment means the locale C, in which upper() and ILIKE know only ASCII. Nobody has
 * chosen that, so it is the last resort. */
static const char *default_locale(void)
{
	static const char *const variables[] = { "LC_ALL", "LC_COLLATE", "LANG" };
	for (unsigned i = 0; i < ARRAY_LEN(variables); i++) {
		const char *name = getenv(variables[i]);
		if (name != NULL && locale_state(name) == LOCALE_UTF8)
			return name;
	}
	return locale_state(PORTABLE_LOCALE) == LOCALE_UTF8 ? PORTABLE_LOCALE : "C";
}

enum err_code software_choose_locale(struct setup *s, struct err *err)
{
	const char *name = s->o.locale != NULL ? s->o.locale : default_locale();
	enum locale_state state = locale_state(name);
	if (s->o.adopt || s->o.from_backup != NULL || s->o.standby_of != NULL)
		return ERR_OK;
	if (state == LOCALE_MISSING)
		return err_set(err, ERR_NOTFOUND, 0,
			"--locale %s: this machine has no such locale. Choose one that locale -a lists, or install it " LOCALE_ADVICE,
			name);
	if (state == LOCALE_OTHER_ENCODING && !str_eq(name, "C") && !str_eq(name, "POSIX"))
		return err_set(err, ERR_INVAL, 0,
			"--locale %s: the databases have the encoding UTF8, so allowed are C and the locales for UTF-8, such as en_US.UTF-8",
			name);
	snprintf(s->locale, sizeof(s->locale), "%s", name);
	return ERR_OK;
}

enum err_code software_check_locale(struct setup *s, const json_t *facts, struct err *err)
{
	const char *name = json_path_text(facts, "locale");
	if (name == NULL)
		return ERR_OK;
	if (locale_state(name) == LOCALE_MISSING)
		return err_set(err, ERR_NOTFOUND, 0,
			"the cluster has the locale %s, and this machine lacks it: install it " LOCALE_ADVICE,
			name);
	snprintf(s->locale, sizeof(s->locale), "%s", name);
	return ERR_OK;
}

/* ---- libraries ---- */

bool software_has_library(const struct setup *s, const char *name)
{
	static const char *const places[] = { "lib", "lib/postgresql", "lib64/pgsql" };
	char path[2 * LIMIT_PATH];
	for (unsigned i = 0; i < ARRAY_LEN(places); i++) {
		if (str_format(path, sizeof(path), "%s/../%s/%s%s", s->bin_dir, places[i], name,
			    str_ends(name, ".so") ? "" : ".so") &&
			access(path, R_OK) == 0)
			return true;
	}
	return false;
}

/* Every installation has plpgsql. Where that is not found, the libraries are somewhere else, and
 * nothing is known of them. */
enum err_code software_check_libraries(
	const struct setup *s, const json_t *parameters, struct err *err)
{
	const char *list = json_string_value(params_get(parameters, "shared_preload_libraries"));
	char name[LIMIT_PATH];
	if (list == NULL || params_get(parameters, "dynamic_library_path") != NULL ||
		!software_has_library(s, "plpgsql"))
		return ERR_OK;
	for (size_t len; *(list += strspn(list, ", \t\n\"")) != '\0'; list += len) {
		list += str_starts(list, "$libdir/") ? strlen("$libdir/") : 0;
		len = strcspn(list, ", \t\n\"");
		if (len > 0 && str_copy_n(name, sizeof(name), list, len) &&
			strchr(name, '/') == NULL && !software_has_library(s, name))
			return err_set(err, ERR_NOTFOUND, 0,
				"the cluster has %s in shared_preload_libraries, and PostgreSQL %d of this machine lacks that library: install %s",
				name, s->major,
				str_eq(name, STATISTICS_LIBRARY) ? "PostgreSQL's contrib package"
								 : "its package");
	}
	return ERR_OK;
}
