/* Proves the newest backup by restoring it into a scratch directory. Part of pgregent-backup. */
#include "common/ext/json.h"
#include "worker/programs/backup/backup.h"

static void read_schemas(const struct job *j)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	const char *const argv[] = { "pg_dumpall", "--schema-only", "--no-password", "--no-sync",
		"--file=/dev/null", "--host", j->sockets.s, "--port", PRIVATE_PORT, "--username",
		request_text(j, "local.user"), NULL };
	if (!process_run(j, postgres_dir(j).s, argv, &output))
		fail("could not read the restored databases: %s", output_end(&output));
}

/* pgBackRest checks each file against the backup's manifest, and PostgreSQL each WAL record. */
void step_verify(struct job *j)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct restore plan = { .target = "latest" };
	struct path dir = path_of("%s/verify", j->work.s);
	struct repo repo;
	copies_remove(dir.s);
	repo_need(j, &repo);
	repo.damaged_too = true;
	plan_make(&repo, &plan);
	struct backup b = plan_find(&repo, plan.backup);
	respond_with(j, "backup", json_string(plan.backup));
	copies_check_place(j);
	plan_check_tablespaces(&repo, plan.backup);
	plan_check_room(&repo, &b);
	plan_guard_room(j);
	copies_restore(&repo, plan.backup, "verify");
	struct path setting = restore_setting(&plan, false);
	struct replay replay = { .repo = &repo,
		.dir = dir.s,
		.timeline = plan.timeline,
		.setting = setting.s,
		.promote = true,
		.while_open = read_schemas };
	replay_run(j, &replay);
	bool checksums = data_control(dir.s).checksum_version != 0;
	time_limit(request_number(j, "timeout"), "pg_checksums");
	if (checksums &&
		!process_run(j, postgres_dir(j).s,
			(const char *[]){ "pg_checksums", "--check", dir.s, NULL }, &output))
		fail("the restored data has damaged pages: %.700s", buf_str(&output));
	respond_with(j, "checksums", json_boolean(checksums));
	respond_with(j, "segment",
		json_string(segment_name(&repo, plan.replay_to != 0 ? plan.timeline : b.timeline,
			plan.replay_to != 0 ? plan.replay_to : b.stop_lsn)
				    .s));
}
