/* See site_reports.h. */
#include "worker/programs/etcd/managed/site_reports.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "common/core/clock.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/site_files.h"
#include "common/status/site_json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/site_trust.h"

#define LOCK_FILE    "other-site.lock"
#define REPORT_BYTES 2048
#define REPORTS_MAX  (2 * REGISTRY_NODES_MAX) /* of known nodes, and of their successors */
#define SAME_TIME_S  8 /* reports within this time of the last one are of the same round */

void site_order_raise(json_t *doc, const char *key, const json_t *order)
{
	struct site_order old = site_order_decode(json_object_get(doc, key));
	struct site_order next = site_order_decode(order);
	if (site_rank(next) > site_rank(old) ||
		(site_rank(next) == site_rank(old) && next.minimum_timeline > old.minimum_timeline))
		json_object_set_new(doc, key, site_order_encode(next));
}

static int role_weight(const json_t *report)
{
	static const int weights[] = {
		[SITE_ROLE_NO_LEADER] = 1, [SITE_ROLE_STANDBY_LEADER] = 2, [SITE_ROLE_PRIMARY] = 3
	};
	return weights[site_role_of(json_path_str(report, REPORT_FIELD_ROLE))];
}

static bool describes_better(const json_t *a, const json_t *b)
{
	if (role_weight(a) != role_weight(b))
		return role_weight(a) > role_weight(b);
	const char *key =
		json_path_int(a, REPORT_FIELD_TIMELINE) != json_path_int(b, REPORT_FIELD_TIMELINE)
			? REPORT_FIELD_TIMELINE
			: REPORT_FIELD_LSN;
	return json_path_int(a, key) > json_path_int(b, key);
}

static bool is_accepted(const json_t *registry, const char *key, const json_t *report)
{
	char authority[PKI_HASH_TEXT];
	if (site_has_key(registry, key))
		return true;
	site_voucher_authority(registry, authority);
	return authority[0] != '\0' &&
	       str_eq(json_path_str(report, REPORT_FIELD_VOUCHER), authority);
}

static bool all_report(const json_t *reports, const json_t *registry)
{
	const char *name;
	json_t *node;
	json_object_foreach(json_path(registry, "site.nodes"), name, node)
	{
		if (json_path_int(node, "postgres") != 0 &&
			json_object_get(reports, json_path_or_empty(node, "key")) == NULL)
			return false;
	}
	return json_object_size(reports) > 0;
}

void site_reports_sum_up(json_t *heard, const json_t *registry)
{
	json_t *nodes = json_map_at(heard, HEARD_FIELD_NODES), *report, *best = NULL;
	int64_t contact_s = 0, heard_ms = 0;
	const char *key;
	void *next;
	json_object_del(heard, HEARD_FIELD_OWN);
	json_object_del(heard, HEARD_FIELD_OTHER);
	site_order_raise(
		heard, HEARD_FIELD_OWN, json_path(registry, "site_order." HEARD_FIELD_OWN));
	site_order_raise(
		heard, HEARD_FIELD_OTHER, json_path(registry, "site_order." HEARD_FIELD_OTHER));
	json_object_foreach_safe(nodes, next, key, report)
	{
		if (!is_accepted(registry, key, report)) {
			json_object_del(nodes, key);
			continue;
		}
		site_order_raise(
			heard, HEARD_FIELD_OTHER, json_object_get(report, REPORT_FIELD_ORDER));
		site_order_raise(
			heard, HEARD_FIELD_OWN, json_object_get(report, REPORT_FIELD_YOURS));
		if (json_path_int(report, REPORT_FIELD_CONTACT) > contact_s)
			contact_s = json_path_int(report, REPORT_FIELD_CONTACT);
		if (json_path_int(report, REPORT_FIELD_HEARD_MS) > heard_ms)
			heard_ms = json_path_int(report, REPORT_FIELD_HEARD_MS);
	}
	json_object_foreach(nodes, key, report)
	{
		if (json_path_int(report, REPORT_FIELD_CONTACT) >= contact_s - SAME_TIME_S &&
			describes_better(report, best))
			best = report;
	}
	json_object_set(heard, HEARD_FIELD_BEST, best != NULL ? best : json_null());
	json_object_set_new(
		heard, HEARD_FIELD_ALL_REPORT, json_boolean(all_report(nodes, registry)));
	json_object_set_new(heard, HEARD_FIELD_CONTACT, json_integer(contact_s));
	json_object_set_new(heard, HEARD_FIELD_HEARD_MS, json_integer(heard_ms));
}

/* ---- the files ---- */

static json_t *read_run_file(const struct node *n, const char *name)
{
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(SITE_FILE_BYTES);
	json_auto_t *doc =
		n->run_dir != NULL && runfile_read(n->run_dir, name, &text, &err) == ERR_OK
			? json_read_str(buf_str(&text))
			: NULL;
	return json_is_object(doc) ? json_incref(doc) : NULL;
}

json_t *site_reports_read(const struct node *n, const json_t *registry)
{
	json_t *heard = read_run_file(n, OTHER_SITE_FILE);
	heard = heard != NULL ? heard : json_object();
	site_reports_sum_up(heard, registry);
	return heard;
}

/* Several children write at once. A witness has no runtime directory, and no worker to tell. */
void site_reports_add(const struct node *n, const json_t *registry, json_t *fields)
{
	json_auto_t *owned = fields;
	struct err err = ERR_INIT;
	char path[LIMIT_PATH];
	if (n->run_dir == NULL || !str_format(path, sizeof(path), "%s/" LOCK_FILE, n->run_dir))
		return;
	AUTO_FD lock = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (lock < 0 || flock(lock, LOCK_EX) < 0) {
		log_warning("could not lock %s, so the other site's report is not used: %s", path,
			strerror(errno));
		return;
	}
	json_auto_t *heard = site_reports_read(n, registry);
	json_object_update(
		json_map_at(heard, HEARD_FIELD_NODES), json_object_get(owned, HEARD_FIELD_NODES));
	json_object_del(owned, HEARD_FIELD_NODES);
	json_object_update(heard, owned);
	site_reports_sum_up(heard, registry);
	AUTO_FREE char *text = json_compact(heard);
	if (text != NULL &&
		runfile_write(n->run_dir, OTHER_SITE_FILE, text, strlen(text), &err) != ERR_OK)
		log_warning("could not pass on the other site's report: %s", err.text);
}

void site_reports_mark(const struct node *n, const json_t *registry, const char *field, bool now)
{
	site_reports_add(
		n, registry, json_pack("{s:I}", field, (json_int_t)(now ? clock_boot_ms() : 0)));
}

void site_reports_add_node(
	const struct node *n, const json_t *registry, const char *key, const json_t *report)
{
	if (!json_is_object(report) || json_dumpb(report, NULL, 0, JSON_COMPACT) > REPORT_BYTES)
		return;
	char authority[PKI_HASH_TEXT] = "";
	if (!site_has_key(registry, key)) {
		json_auto_t *heard = site_reports_read(n, registry);
		const json_t *nodes = json_object_get(heard, HEARD_FIELD_NODES);
		if (json_object_size(nodes) >= REPORTS_MAX && json_object_get(nodes, key) == NULL)
			return;
		site_voucher_authority(registry, authority);
	}
	json_t *entry = json_deep_copy(report);
	json_object_set_new(entry, REPORT_FIELD_VOUCHER, json_string(authority));
	json_object_set_new(entry, REPORT_FIELD_CONTACT, json_integer(clock_wall_us() / 1000000));
	json_object_set_new(entry, REPORT_FIELD_HEARD_MS, json_integer(clock_boot_ms()));
	site_reports_add(n, registry, json_pack("{s:{s:o}}", HEARD_FIELD_NODES, key, entry));
}

json_t *site_own_file(const struct node *n)
{
	json_auto_t *own = read_run_file(n, OWN_SITE_FILE);
	int64_t age_ms = clock_boot_ms() - json_path_int(own, OWN_SITE_FIELD_WRITTEN_MS);
	return age_ms >= 0 && age_ms < SITE_SILENT_MS ? json_incref(own) : NULL;
}

/* Without a worker that knows the configuration, the order is the one in the registry. */
json_t *site_own_report(const struct node *n, const json_t *registry)
{
	json_auto_t *own = site_own_file(n), *heard = site_reports_read(n, registry);
	json_t *report = json_object();
	json_object_update(report, json_object_get(own, OWN_SITE_FIELD_REPORT));
	site_order_raise(report, REPORT_FIELD_ORDER, json_object_get(heard, HEARD_FIELD_OWN));
	site_order_raise(report, REPORT_FIELD_YOURS, json_object_get(heard, HEARD_FIELD_OTHER));
	return report;
}

json_t *site_report_receive(
	const struct node *n, const json_t *request, const char *peer_key, struct err *err)
{
	const json_t *registry = n->managed->registry;
	if (site_check_sender(registry, request, peer_key, err) != ERR_OK)
		return NULL;
	site_reports_add_node(n, registry, peer_key, json_object_get(request, "report"));
	return json_pack("{s:o}", "report", site_own_report(n, registry));
}
