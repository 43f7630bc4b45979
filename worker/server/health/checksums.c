/* See checksums.h. The record's text is "COUNT DATABASE". */
#include "worker/server/health/checksums.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/status/catalogue.h"

#define FILES_MS   30000
#define TEXT_BYTES 96 /* a number, and a name of PostgreSQL */

static void take(struct server *srv, const char *database, int64_t count)
{
	struct checksums *cs = &srv->checksums;
	if ((count > 0) != (cs->count > 0))
		stale_member(srv->g);
	cs->count = count;
	utf8_copy(cs->database, sizeof(cs->database), database);
}

static void on_read(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	char text[TEXT_BYTES], *rest;
	(void)h;
	srv->checksums.reads = false;
	srv->checksums.known = r->code == ANSWER_OK;
	if (r->code != ANSWER_OK || srv->checksums.unsaved ||
		!str_copy_n(text, sizeof(text), r->data_len > 0 ? r->data : "", r->data_len))
		return;
	int64_t count = strtoll(text, &rest, 10);
	take(srv, rest + (*rest == ' '), count);
}

void checksums_follow(struct server *srv)
{
	struct checksums *cs = &srv->checksums;
	if (cs->reads || (cs->known && cs->generation == srv->host.pg.generation))
		return;
	cs->reads = true;
	cs->unsaved &= cs->generation == srv->host.pg.generation;
	cs->generation = srv->host.pg.generation;
	host_files(&srv->host, FILES_CHECKSUM_RECORD, 0, 0, 0, 0, NULL, 0, FILES_MS, on_read, srv);
}

static void on_written(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	(void)h;
	srv->checksums.unsaved = r->code != ANSWER_OK;
	if (r->code != ANSWER_OK && !r->no_helper)
		log_warning("could not save the record of checksum failures: %s", r->text);
}

void checksums_record(struct server *srv, const char *database, int64_t count)
{
	struct checksums *cs = &srv->checksums;
	char text[TEXT_BYTES] = "";
	if (!cs->unsaved && count == cs->count && (count == 0 || str_eq(database, cs->database)))
		return;
	if (count > 0)
		snprintf(text, sizeof(text), "%lld %.63s", (long long)count, database);
	take(srv, database, count);
	cs->unsaved = true;
	host_files(&srv->host, FILES_SET_CHECKSUM_RECORD, 0, 0, 0, 0, text, strlen(text) + 1,
		FILES_MS, on_written, srv);
}

bool checksums_have_failed(const struct server *srv)
{
	return srv->checksums.count > 0 &&
	       !entry_is_ignored(CONDITION_CHECKSUM_FAILURES, srv->g->dynamic);
}
