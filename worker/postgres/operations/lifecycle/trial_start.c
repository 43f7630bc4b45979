/* See trial_start.h. Worker process. */
#include "worker/postgres/operations/lifecycle/trial_start.h"

#include "common/core/ipc/supervisor_contract.h"
#include "common/model/private_server.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/operations/damage.h"

#define STOP_MS 30000

static void run(struct seq_trial_start *s)
{
	/* The last of two options with one name applies. */
	static const char *const options[] = { "--unix_socket_directories=.",
		"--unix_socket_permissions=0", "--logging_collector=off",
		"--log_destination=stderr", "--log_line_prefix=", "--log_error_verbosity=verbose",
		"--log_min_messages=fatal", "--lc_messages=C" };
	struct private_settings private = private_server_settings(
		(struct private_server){ .major = s->p->major, .repeats_standby = true });
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	struct err err = ERR_INIT;
	if (render_postmaster(s->p, PG_ROLE_REPLICA, &s->control.files.control, &cmd, &err) !=
		ERR_OK) {
		co_wake(&s->co, co_ticket(&s->co), false, err.text);
	} else {
		for (size_t i = 0; i < ARRAY_LEN(options); i++)
			host_cmd_arg(&cmd, options[i]);
		for (unsigned i = 0; i < private.count; i++)
			host_cmd_argf(&cmd, "--%s", private.list[i]);
		co_job(&s->co, "trial start", &cmd, JOB_DATA_DIR, s->timeout_ms, STOP_MS);
	}
}

void seq_trial_start_step(struct co *co)
{
	struct seq_trial_start *s = (struct seq_trial_start *)co;
	CO_BEGIN(co);
	s->control.p = s->p;
	co_call(co, &s->control.co, seq_control_read_step);
	CO_WAIT(co);
	if (!co->ok || co->cancelled)
		CO_RETURN(co, false, "%s", co->note);
	if (!s->control.files.standby_signal && !s->control.files.recovery_conf)
		CO_RETURN(co, false, "the data directory is not that of a standby");
	run(s);
	CO_WAIT(co);
	if (co->cancelled || co->timed_out || co->ok)
		CO_RETURN(co, true, "PostgreSQL did not fail");
	s->damage = damage_in_log(buf_str(&co->data), s->error, sizeof(s->error));
	CO_RETURN(co, true, "PostgreSQL failed: %s", s->error[0] != '\0' ? s->error : co->note);
	CO_END(co);
}
