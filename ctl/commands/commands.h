/* The commands of pgregentctl. Each gets its arguments, and leaves its exit status in c->status. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/terminal/args.h"

void cmd_list(struct ctl *c, const struct args *a);
void cmd_topology(struct ctl *c, const struct args *a);
void cmd_switchover(struct ctl *c, const struct args *a);
void cmd_failover(struct ctl *c, const struct args *a);
void cmd_pause(struct ctl *c, const struct args *a);
void cmd_resume(struct ctl *c, const struct args *a);
void cmd_stop(struct ctl *c, const struct args *a);
void cmd_start(struct ctl *c, const struct args *a);
void cmd_show_config(struct ctl *c, const struct args *a);
void cmd_edit_config(struct ctl *c, const struct args *a);
void cmd_restart(struct ctl *c, const struct args *a);
void cmd_reload(struct ctl *c, const struct args *a);
void cmd_reinit(struct ctl *c, const struct args *a);
void cmd_flush(struct ctl *c, const struct args *a);
void cmd_history(struct ctl *c, const struct args *a);
void cmd_dsn(struct ctl *c, const struct args *a);
void cmd_version(struct ctl *c, const struct args *a);
void cmd_remove(struct ctl *c, const struct args *a);
void cmd_doctor(struct ctl *c, const struct args *a);
void cmd_report(struct ctl *c, const struct args *a);
void cmd_query(struct ctl *c, const struct args *a);
void cmd_psql(struct ctl *c, const struct args *a);
void cmd_create_app(struct ctl *c, const struct args *a);
void cmd_pg_upgrade(struct ctl *c, const struct args *a);
void cmd_backup(struct ctl *c, const struct args *a);
void cmd_restore(struct ctl *c, const struct args *a);
void cmd_upgrade(struct ctl *c, const struct args *a);
void cmd_demote_cluster(struct ctl *c, const struct args *a);
void cmd_promote_cluster(struct ctl *c, const struct args *a);
void cmd_ui(struct ctl *c, const struct args *a);
void cmd_test_notify(struct ctl *c, const struct args *a);
void cmd_generate(struct ctl *c, const struct args *a);
void cmd_health(struct ctl *c, const struct args *a);
void cmd_status(struct ctl *c, const struct args *a);
void cmd_events(struct ctl *c, const struct args *a);
void cmd_connect(struct ctl *c, const struct args *a);
void cmd_why(struct ctl *c, const struct args *a);
