/* Programs of the user: editor and pager. Part of pgregentctl. */
#pragma once
#include <stddef.h>

/* $EDITOR, else editor, else vi, on a file; its exit status. Without one the file is removed,
 * and the run ends with the advice `instead`. */
int external_edit(const char *file, const char *instead);
/* $PAGER, else less, else more; waits for its end. Does not return without one. */
void external_page(const char *text);
