/* Where the RPM packages of PostgreSQL keep their data, and which unit starts it. There are two
 * kinds: those of the PostgreSQL project in /usr/pgsql-MAJOR, and the distribution's own in
 * /usr/bin. pgregent-setup. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/str.h"
#include "worker/programs/setup/setup.h"

#define DEBIAN_HOME "/var/lib/postgresql"
#define RPM_HOME    "/var/lib/pgsql"
#define BOOT_UNITS  "/etc/systemd/system/multi-user.target.wants"

const char *layout_data_home(const char *bin_dir)
{
	bool only_rpm_home = access(RPM_HOME, F_OK) == 0 && access(DEBIAN_HOME, F_OK) != 0;
	return str_starts(bin_dir, "/usr/pgsql-") || only_rpm_home ? RPM_HOME : DEBIAN_HOME;
}

static bool starts_at_boot(const char *unit, const char *unit_data_dir, const char *data_dir)
{
	char link[LIMIT_PATH];
	struct stat st;
	AUTO_FREE char *started = realpath(unit_data_dir, NULL);
	AUTO_FREE char *adopted = realpath(data_dir, NULL);
	snprintf(link, sizeof(link), BOOT_UNITS "/%s.service", unit);
	return lstat(link, &st) == 0 && started != NULL && str_eq(started, adopted);
}

enum err_code layout_check_unit(const char *data_dir, int major, struct err *err)
{
	char versioned[32], versioned_dir[64];
	snprintf(versioned, sizeof(versioned), "postgresql-%d", major);
	snprintf(versioned_dir, sizeof(versioned_dir), RPM_HOME "/%d/data", major);
	const char *unit = starts_at_boot(versioned, versioned_dir, data_dir)	      ? versioned
			   : starts_at_boot("postgresql", RPM_HOME "/data", data_dir) ? "postgresql"
										      : NULL;
	if (unit == NULL)
		return ERR_OK;
	return err_set(err, ERR_STATE, 0,
		"%s.service starts this server at boot, which only the agent may do from now on: run systemctl disable %s",
		unit, unit);
}
