#include "worker/config/adoption.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"

void adoption_begin(struct adoption *a, const json_t *local)
{
	const char *dir = json_path_str(local, "raft.data_dir");
	/* A file that cannot be deleted would start every later worker without a lease. */
	a->pending = dir != NULL && access(dir, W_OK) == 0 &&
		     str_format(a->file, sizeof(a->file), "%s/" MANAGED_ADOPTING_FILE, dir) &&
		     access(a->file, F_OK) == 0;
	if (a->pending)
		log_info("the adopted server stays in maintenance mode until the DCS responds");
}

bool adoption_end(struct adoption *a)
{
	if (!a->pending)
		return false;
	a->pending = false;
	if (unlink(a->file) != 0 && errno != ENOENT)
		log_error("could not remove %s: %s; remove that file before other nodes join",
			a->file, strerror(errno));
	return true;
}
