/* See known_bugs.h. */
#include "worker/programs/etcd/known_bugs.h"

#include <stdio.h>

#include "common/core/log.h"

#define MINOR_FIRST   4
#define MINORS	      3
#define SAFE_35_PATCH 6

static const struct {
	int fixed_in[MINORS]; /* the first patch release of 3.4, 3.5 and 3.6 without it */
	bool of_recovery;
	const char *effect;
} bugs[] = {
	{ { 22, SAFE_35_PATCH, 0 }, false,
		"a member's data can differ from the others' after a crash" },
	{ { 31, 13, 0 }, false, "a stalled disk can make the leader key expire early" },
	{ { 38, 23, 5 }, false,
		"a snapshot that arrives during defragmentation can corrupt a member" },
	{ { 42, 28, 9 }, false,
		"a read can return outdated keys after a pause of etcd or a change of its leader" },
	{ { 0, 25, 6 }, true, "--recover-store can leave lost members in the cluster" },
};

/* False: it is none of the releases in the table. */
static bool read_release(const char *version, int *out_minor, int *out_patch)
{
	return sscanf(version, "3.%d.%d", out_minor, out_patch) == 2 && *out_minor >= MINOR_FIRST &&
	       *out_minor < MINOR_FIRST + MINORS;
}

bool etcd_version_is_unsafe(const char *version)
{
	int minor, patch;
	return read_release(version, &minor, &patch) && minor == 5 && patch < SAFE_35_PATCH;
}

void etcd_warn_of_bugs(const char *version, bool recovers)
{
	int minor, patch;
	if (!read_release(version, &minor, &patch))
		return;
	for (unsigned i = 0; i < ARRAY_LEN(bugs); i++) {
		int fixed_in = bugs[i].fixed_in[minor - MINOR_FIRST];
		if (patch < fixed_in && (recovers || !bugs[i].of_recovery))
			log_warning(
				"known bug in etcd %s: %s; starting it anyway, upgrade to 3.%d.%d or later",
				version, bugs[i].effect, minor, fixed_in);
	}
}
