/* See library.h. */
#include "common/ext/library.h"

#include <dlfcn.h>
#include <string.h>

enum err_code library_load(const struct library *library, const struct library_symbol *symbols,
	size_t count, struct err *err)
{
	void *handle =
		dlopen(library->file, RTLD_NOW | (library->global ? RTLD_GLOBAL : RTLD_LOCAL));
	if (handle == NULL)
		return err_set(err, ERR_STATE, 0, "%s: %s", library->if_missing, dlerror());
	for (size_t i = 0; i < count; i++) {
		void *address = dlsym(handle, symbols[i].name);
		if (address == NULL)
			return err_set(err, ERR_STATE, 0, "%s has no %s%s", library->file,
				symbols[i].name,
				library->if_too_old != NULL ? library->if_too_old : "");
		memcpy(symbols[i].slot, &address, sizeof(address));
	}
	return ERR_OK;
}
