/* PostgreSQL's memory and WAL settings for this machine. Each node has its own, so a smaller one
 * starts too. pgregent-setup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/core/str.h"
#include "worker/programs/setup/setup.h"

#define MB		(1024 * 1024)
#define NODES_TOGETHER	3 /* on a machine whose node has a loopback address */
#define CGROUP_ROOT	"/sys/fs/cgroup"
#define MAX_CONNECTIONS 200
#define ROUNDED_OFF_MB	4 /* by the division that gives shared_buffers */

static int64_t clamp(int64_t value, int64_t least, int64_t most)
{
	return value < least ? least : value > most ? most : value;
}

/* A file that is missing, or says "max", sets no limit. */
static void lower_by_file(int64_t *mb, const char *dir, const char *name)
{
	char path[2 * LIMIT_PATH], text[32] = "";
	int64_t bytes;
	snprintf(path, sizeof(path), "%s/%s", dir, name);
	FILE *f = fopen(path, "re");
	if (f == NULL)
		return;
	if (fscanf(f, "%31s", text) == 1 && str_to_i64(text, &bytes) && bytes > 0 &&
		bytes / MB < *mb)
		*mb = bytes / MB;
	fclose(f);
}

/* The limit of a container is at the root of its hierarchy, and that of a slice further down. */
static int64_t memory_mb(void)
{
	char line[LIMIT_PATH], dir[LIMIT_PATH + sizeof(CGROUP_ROOT)] = CGROUP_ROOT;
	int64_t mb = (int64_t)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE) / MB;
	FILE *f = fopen("/proc/self/cgroup", "re");
	while (f != NULL && fgets(line, sizeof(line), f) != NULL) {
		if (str_starts(line, "0::"))
			snprintf(dir, sizeof(dir), CGROUP_ROOT "%.*s", (int)strcspn(line + 3, "\n"),
				line + 3);
	}
	if (f != NULL)
		fclose(f);
	lower_by_file(&mb, CGROUP_ROOT "/memory", "memory.limit_in_bytes");
	for (; str_starts(dir, CGROUP_ROOT); *strrchr(dir, '/') = '\0') {
		lower_by_file(&mb, dir, "memory.max");
		lower_by_file(&mb, dir, "memory.high");
	}
	return mb;
}

/* The directory may not exist yet. 0 = not known. */
static int64_t volume_mb(const char *dir)
{
	char path[LIMIT_PATH];
	struct statvfs volume = { 0 };
	snprintf(path, sizeof(path), "%s", dir);
	while (statvfs(path[0] != '\0' ? path : "/", &volume) < 0 && strrchr(path, '/') != NULL)
		*strrchr(path, '/') = '\0';
	return (int64_t)(volume.f_blocks * volume.f_frsize / MB);
}

const char *const size_names[SIZE_COUNT] = { "shared_buffers", "effective_cache_size",
	"maintenance_work_mem", "work_mem", "max_wal_size" };

static int nodes_on_machine(const struct setup *s)
{
	return str_starts(s->host, "127.") || str_eq(s->host, "::1") ? NODES_TOGETHER : 1;
}

int64_t sizing_machine_mb(const struct setup *s)
{
	return memory_mb() / nodes_on_machine(s);
}

struct sizes sizing_for(const struct setup *s, int64_t memory)
{
	bool own_volume = s->wal_dir[0] != '\0';
	int64_t wal = volume_mb(own_volume ? s->wal_dir : s->data_dir) / nodes_on_machine(s) /
		      (own_volume ? 4 : 20);
	struct sizes sizes;
	sizes.mb[SIZE_SHARED_BUFFERS] = clamp(memory / 4, 16, 64 * 1024);
	sizes.mb[SIZE_CACHE] = memory * 3 / 4;
	sizes.mb[SIZE_MAINTENANCE] = clamp(memory / 32, 16, 1024);
	sizes.mb[SIZE_WORK] = clamp(memory / 4 / MAX_CONNECTIONS, 4, 64);
	/* Crash recovery replays up to this much, and a checkpoint writes at most shared_buffers.
	 */
	sizes.mb[SIZE_WAL] = clamp(wal, 128, clamp(memory / 2, 1024, 16 * 1024));
	return sizes;
}

/* Nothing records the memory that a file was sized for, so each value is asked which memory it
 * stands for. Where two answers explain equally many values, only what both explain counts. */
unsigned sizing_recognize(const struct setup *s, const struct sizes *found)
{
	const int64_t guesses[] = { found->mb[SIZE_CACHE] * 4 / 3,
		found->mb[SIZE_SHARED_BUFFERS] * 4, found->mb[SIZE_MAINTENANCE] * 32 };
	unsigned recognized = 0;
	int most = 0;
	for (unsigned g = 0; g < ARRAY_LEN(guesses); g++) {
		for (int lost = 0; guesses[g] > 0 && lost < ROUNDED_OFF_MB; lost++) {
			struct sizes sized = sizing_for(s, guesses[g] + lost);
			unsigned same = 0;
			for (unsigned i = 0; i < SIZE_COUNT; i++)
				same |= (unsigned)(sized.mb[i] == found->mb[i]) << i;
			int count = __builtin_popcount(same);
			recognized = count > most    ? same
				     : count == most ? recognized & same
						     : recognized;
			most = count > most ? count : most;
		}
	}
	return recognized;
}

json_t *sizing_text(int64_t mb)
{
	return mb % 1024 == 0 ? json_sprintf("%lldGB", (long long)mb / 1024)
			      : json_sprintf("%lldMB", (long long)mb);
}

/* An adopted server keeps its settings. */
void sizing_choose(struct setup *s)
{
	if (s->o.witness || s->o.adopt)
		return;
	struct sizes sizes =
		sizing_for(s, s->o.memory_mb > 0 ? s->o.memory_mb : sizing_machine_mb(s));
	s->sizes = json_object();
	for (unsigned i = 0; i < SIZE_COUNT; i++)
		json_object_set_new(s->sizes, size_names[i], sizing_text(sizes.mb[i]));
}

void sizing_print(const struct setup *s)
{
	const char *name, *separator = "Sized for this machine: ";
	json_t *value;
	json_object_foreach(s->sizes, name, value)
	{
		printf("%s%s %s", separator, name, json_string_value(value));
		separator = ", ";
	}
	if (s->sizes != NULL)
		printf("\n");
}
