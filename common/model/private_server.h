/* The settings of every PostgreSQL server that we start for our own work. Such a server has a
 * cluster's data, with its subscriptions, jobs and archive, and must not act on any of them.
 *
 * The settings belong on the command line, which takes precedence over postgresql.auto.conf. No
 * role or database can set them, except event_triggers, which our sessions set again.
 * tests/lint/private_servers.py fails for a start that does not use them. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define PRIVATE_SETTINGS_MAX 16

struct private_server {
	int32_t major; /* 0 = not known, which leaves out what only some versions have */
	/* It repeats the start of a member's own standby. So it follows the member's upstream, and
	 * has the max_worker_processes without which a hot standby does not start. */
	bool repeats_standby;
	/* It has no postmaster, and so starts no workers. Its lock table keeps the size that the
	 * prepared transactions had. */
	bool single_user;
	/* Its shutdown must complete the WAL segment. Before version 15 that needs an
	 * archive_command, so it gets one that fails. */
	bool completes_segment;
};

struct private_settings {
	const char *list[PRIVATE_SETTINGS_MAX]; /* name=value, which a shell leaves as it is */
	unsigned count;
};

struct private_settings private_server_settings(struct private_server server);
