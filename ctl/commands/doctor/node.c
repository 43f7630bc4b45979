/* Finds the member that runs on this machine, and checks the machine's memory.
 * Part of pgregentctl. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/params.h"
#include "common/config/sections/chart.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "ctl/access/file_tail.h"
#include "ctl/access/rest.h"
#include "ctl/access/view.h"
#include "ctl/commands/doctor/doctor.h"
#include "ctl/terminal/fail.h"

#define SHARED_BUFFERS_PERCENT 60
#define SMALL_FILE_BYTES       16384
#define MB		       (1024 * 1024)
#define INITDB_SHARED_BYTES    (128 * MB)
#define LARGE_MEMORY_BYTES     (4096LL * MB)
#define NODES_TOGETHER	       3 /* as pgregent init assumes for a node with a loopback address */

bool doctor_path(const struct doctor *d, const char *name, char out[static LIMIT_PATH])
{
	const char *directory = json_path_text(d->facts, "directory");
	if (name == NULL || name[0] == '\0')
		return false;
	return name[0] == '/' || directory == NULL
		       ? str_copy(out, LIMIT_PATH, name)
		       : str_format(out, LIMIT_PATH, "%s/%s", directory, name);
}

/* A member's file can be used on any machine. It describes this one if its data directory is here.
 */
void doctor_find_node(struct doctor *d)
{
	const struct ctl *c = d->c;
	struct stat st;
	d->tree = c->store ? json_incref(c->tree) : agent_configuration(c);
	const char *name = json_path_text(d->tree, "name");
	if (name == NULL ||
		(d->scope != NULL && !str_eq(d->scope, json_path_str(d->tree, "scope"))))
		return;
	d->facts = json_object_get(json_object_get(d->responses, name), "facts");
	if (!doctor_path(d, json_path_text(d->tree, "postgresql.data_dir"), d->data_dir) ||
		(c->store && stat(d->data_dir, &st) < 0 && errno == ENOENT)) {
		d->facts = NULL;
		return;
	}
	d->node = name;
	d->config_file = c->store ? c->local.path : json_path_text(d->facts, "config_file");
}

static bool is_on_loopback(const struct doctor *d)
{
	const char *address = json_path_or_empty(d->tree, "postgresql.connect_address");
	return str_starts(address, "127.") || str_starts(address, "[::1]") ||
	       str_starts(address, "localhost");
}

/* Other clusters usually have a balancer of which no setting tells. raft.names has the virtual IP
 * and the names of pgregent set --hostname. */
void doctor_check_address(struct doctor *d)
{
	if (json_is_true(json_path(d->tree, "raft.managed")) && !is_on_loopback(d) &&
		json_array_size(json_object_get(d->status, "members")) > 1 &&
		json_path_text(d->tree, "raft.names") == NULL &&
		json_path_text(d->tree, "postgresql.proxy_address") == NULL)
		checks_found(d->doc, FINDING_NO_SINGLE_ADDRESS, NULL,
			"applications have no single address: the cluster has neither a virtual IP nor the host name of a load balancer");
}

/* ---- memory ---- */

/* The lowest limit of a cgroup and its ancestors; group is shortened on the way. */
static int64_t lowest_limit(const char *mount, char *group, const char *file, int64_t limit)
{
	for (char *end = group + strlen(group); end != NULL; end = strrchr(group, '/')) {
		AUTO(buf) text = BUF_INIT(SMALL_FILE_BYTES + 1);
		char path[2 * LIMIT_PATH];
		*end = '\0';
		if (!str_format(path, sizeof(path), "%s%s/%s", mount, group, file) ||
			file_tail_read(path, SMALL_FILE_BYTES, &text, NULL) != 0)
			continue;
		int64_t bytes = strtoll(buf_str(&text), NULL, 10); /* "max" gives 0 */
		limit = bytes > 0 && bytes < limit ? bytes : limit;
	}
	return limit;
}

/* The limit that applies to the postmaster, which is not in the cgroup of this program. */
static int64_t memory_limit(struct doctor *d, int64_t ram)
{
	AUTO(buf) pid = BUF_INIT(SMALL_FILE_BYTES + 1);
	AUTO(buf) groups = BUF_INIT(SMALL_FILE_BYTES + 1);
	char path[LIMIT_PATH + 32], *rest = NULL;
	put_format(path, sizeof(path), "%s/postmaster.pid", d->data_dir);
	int error = file_tail_read(path, SMALL_FILE_BYTES, &pid, NULL);
	if (error == 0) {
		put_format(path, sizeof(path), "/proc/%ld/cgroup", strtol(buf_str(&pid), NULL, 10));
		error = file_tail_read(path, SMALL_FILE_BYTES, &groups, NULL);
	}
	if (error != 0) {
		checks_skipped(d->doc, d->node, "the cgroup's memory limit",
			"could not read %s: %s", path, strerror(error));
		return ram;
	}
	int64_t limit = ram;
	for (char *line = groups.len > 0 ? strtok_r(groups.data, "\n", &rest) : NULL; line != NULL;
		line = strtok_r(NULL, "\n", &rest)) {
		char *v1 = strstr(line, ":memory:");
		if (str_starts(line, "0::"))
			limit = lowest_limit("/sys/fs/cgroup", line + 3, "memory.max", limit);
		else if (v1 != NULL)
			limit = lowest_limit("/sys/fs/cgroup/memory", v1 + strlen(":memory:"),
				"memory.limit_in_bytes", limit);
	}
	return limit;
}

static double setting_of(const json_t *settings, const char *name)
{
	return strtod(member_str(settings, name), NULL);
}

/* A size in this node's file was chosen for this machine, as with pgregent init --memory. */
static void check_default_memory(struct doctor *d, double shared, int64_t limit, bool of_cgroup)
{
	AUTO(buf) memory = BUF_INIT(ENTRY_TEXT_BYTES);
	int64_t share = limit / (is_on_loopback(d) ? NODES_TOGETHER : 1);
	if (shared != INITDB_SHARED_BYTES || share < LARGE_MEMORY_BYTES ||
		params_get(json_path(d->tree, "postgresql.parameters"), "shared_buffers") != NULL ||
		params_get(json_path(d->tree, "postgresql.default_parameters"), "shared_buffers") !=
			NULL)
		return;
	text_of_bytes(limit, &memory);
	checks_found(d->doc, FINDING_MEMORY_UNUSED, d->node,
		"shared_buffers is 128 MB, and %s is %s%s; shared_buffers: %lldMB and effective_cache_size: %lldMB would fit",
		of_cgroup ? "the cgroup's memory limit" : "the RAM", buf_str(&memory),
		share < limit ? ", perhaps for three nodes" : "", (long long)(share / 4 / MB),
		(long long)(share / 4 * 3 / MB));
}

void doctor_check_memory(struct doctor *d)
{
	const json_t *s = json_object_get(d->facts, "settings");
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	int64_t ram = (int64_t)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	if (s == NULL || ram <= 0) {
		checks_skipped(d->doc, d->node, "memory", "%s",
			s == NULL ? "PostgreSQL's settings could not be read"
				  : "the size of the RAM is unknown");
		return;
	}
	int64_t limit = memory_limit(d, ram);
	double shared = setting_of(s, "shared_buffers") * setting_of(s, "block_size");
	double vacuum_kb = setting_of(s, "autovacuum_work_mem") > 0
				   ? setting_of(s, "autovacuum_work_mem")
				   : setting_of(s, "maintenance_work_mem");
	double backends = 1024 * (setting_of(s, "max_connections") * setting_of(s, "work_mem") +
					 setting_of(s, "autovacuum_max_workers") * vacuum_kb);
	/* A pod without a limit shares the RAM with unknown others. */
	if (limit < ram || !chart_is_used(d->tree))
		check_default_memory(d, shared, limit, limit < ram);
	/* Huge pages are not charged to a cgroup's memory limit. */
	if (limit < ram && str_eq(member_str(s, "huge_pages"), "on"))
		shared = 0;
	bool too_large = shared * 100 > (double)limit * SHARED_BUFFERS_PERCENT;
	if (!too_large && shared + backends <= (double)limit)
		return;
	buf_adds(&text,
		too_large
			? "shared_buffers is "
			: "shared_buffers, max_connections times work_mem, and autovacuum can use ");
	text_of_bytes((int64_t)(too_large ? shared : shared + backends), &text);
	buf_adds(&text, limit < ram ? ", and the cgroup's memory limit is " : ", and the RAM is ");
	text_of_bytes(limit, &text);
	checks_found(d->doc, too_large ? FINDING_SHARED_BUFFERS : FINDING_MEMORY_OVERCOMMITTED,
		d->node, "%s", buf_str(&text));
}
