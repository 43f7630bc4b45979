/* The room of the configuration: local file and environment, the dynamic document, and what follows
 * from a change of them. Worker process. */
#pragma once
#include "common/config/validate/deletion.h"
#include "common/config/load/local.h"
#include "worker/config/adoption.h"
#include "worker/config/findings.h"
#include "worker/config/first_hold.h"
#include "worker/postgres/operations/write_file.h"
#include "worker/server/server.h"

/* What is reported upwards. */
struct config_events {
	void (*applied)(void *arg);	   /* settings are in force, maybe the same as before */
	void (*tls_changed)(void *arg);	   /* a TLS file of PostgreSQL was replaced */
	void (*volume_changed)(void *arg); /* the kubelet has replaced the configuration's files */
};

struct config {
	struct worker_base *g;
	struct store *store;
	struct server *server;
	const struct config_events *up;
	void *arg;

	struct local_config local;
	json_t *pg_section;	   /* effective postgresql section; borrowed by server.pg */
	json_t *overrides;	   /* of config_overrides(); owned */
	json_t *container_standby; /* standby_cluster without Spilo's commands; owned */
	json_t *dynamic; /* raw dynamic document in force; owned, never NULL once started */
	bool dynamic_from_store;
	int64_t dynamic_version; /* modify version it came from */
	unsigned dynamic_epoch;	 /* ... and of which store */
	bool cache_dirty;	 /* patroni.dynamic.json is to be written */
	struct seq_put cache;	 /* ... and is being written, with this text */
	struct buf cache_text;
	bool cache_asked;
	/* The file's text, until the data directory's marker file has shown whose it is. */
	struct buf cache_read;
	bool cache_awaits_mark;
	/* There is no such file, and it is not written before PostgreSQL has run (X195). */
	bool never_managed;
	struct adoption adoption;
	struct first_hold first_hold;
	uint64_t found_generation; /* of the postmaster whose address was looked for */
	bool all_pgregent;
	bool loud; /* what is wrong with the settings is told, next time */
	struct findings told;
	char file_error[480]; /* why the next start would refuse the file; "" = it would not */
	char doubts[DELETION_COUNT][320]; /* why that deletion is suspended; "" = it is not */
	char fallback[320];		  /* see findings_fallback(); "" = there is none */
	json_t *first_tree;		  /* local.tree when this worker began; owned */
	uint64_t api_serial;

	/* tls_watch.c: hashes of the paths, and of the files' sizes and times */
	struct {
		uint64_t paths, seen, loaded; /* loaded 0 = not known */
		int64_t next_ms;
		bool asking;
	} tls;

	/* volume_watch.c: the kubelet's link, and the directory to which it led last */
	struct {
		char link[LIMIT_PATH]; /* "" = the configuration has no directory */
		uint64_t inode;
		int64_t mtime_us, next_ms;
		bool asking;
	} volume;

	/* logfile.c: log.dir */
	struct {
		char dir[LIMIT_PATH]; /* "" = standard error */
		int fd;		      /* to the process that writes the file; -1 = none */
		bool starting;
		int64_t again_ms;
	} logfile;
};

MUST_USE enum err_code config_start(struct config *cf, const char *path, struct err *err);
/* SIGHUP, POST /reload. False: nothing was done, because the file is for the pod's successor. */
bool config_reload(struct config *cf);
void config_take_dynamic(struct config *cf); /* after a snapshot: C.config may have changed */
void config_load_cache(struct config *cf);   /* once, when there are files */
void config_take_restored(struct config *cf, const char *text, size_t len);
void config_hold_workers(struct config *cf); /* see first_hold.h */
void config_pg_changed(struct config *cf);   /* its role or state */
void config_send_api(struct config *cf);     /* its settings */

/* dynamic_file.c: patroni.dynamic.json. It passes the text that it has read to
 * config_take_cached(), once the data directory's marker file is known. */
void dynamic_file_load(struct config *cf);
void dynamic_file_mark_known(struct config *cf, enum pg_mark mark);
void dynamic_file_save(struct config *cf);
void config_take_cached(struct config *cf, const char *text, size_t len);

/* overrides.c: the keys below postgresql that c overrides, as a list for each source. */
json_t *config_overrides(const struct local_config *c);

/* All that keeps an agent with this configuration from starting; local_fit came before. */
MUST_USE enum err_code config_refused(const struct local_config *c, struct err *err);
/* The same for the file as it is now, without applying it. *out_differs: a reload would change what
 * PostgreSQL, the pooler or the REST API start with. */
MUST_USE enum err_code config_check_file(
	const struct config *cf, bool *out_differs, struct err *err);
/* ERR_NOTFOUND: no store is named; else this version cannot use it. */
MUST_USE enum err_code config_store_refused(const json_t *tree, struct err *err);

void tls_watch_follow(struct config *cf);   /* often */
void tls_watch_reloaded(struct config *cf); /* the present files need no reload of their own */
/* Call it before the file is read first, so that no change between the two is missed. */
void volume_watch_begin(struct config *cf, const char *path);
void volume_watch_follow(struct config *cf); /* often */

void logfile_init(struct config *cf);
void logfile_apply(struct config *cf); /* the log section is new or was read again */
void logfile_check(struct config *cf); /* often: has the writer gone? */
