/* patroni_aws: a callback that writes the role of this member into the tags of its EC2 instance and
 * of the volumes attached to it. Tags that are refused, and a host without AWS, are told by the log
 * alone: the exit code is 0, as after a success. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/rng.h"
#include "common/core/str.h"
#include "ctl/companions/aws.h"
#include "common/core/wait.h"
#include "ctl/companions/companions.h"

#define VERSION	       "&Version=2016-11-15"
#define ANSWER_MS      60000
#define CONNECT_MS     10000
#define RETRY_MS       300000 /* for the tags of the instance, and again for those of its volumes */
#define FIRST_DELAY_MS 100
#define JITTER_MS      800
#define NO_ANSWER_MAX  5 /* in a row: nobody is there */
#define FORM_MAX       65536

enum { ENDED = 0, NO_CALL = 1 };

struct tagging {
	struct aws *aws;
	const char *role, *cluster;
};

/* One call of the EC2 API. ERR_CLOSED: no answer; ERR_DENIED: refused. */
static enum err_code call_ec2(
	struct aws *a, const struct buf *form, struct web_answer *out, struct err *err)
{
	struct aws_login login;
	char session[AWS_TOKEN_MAX + 32], how[AWS_WORD_MAX + 16], code[AWS_WORD_MAX];
	/* Those of a role end after some hours, or minutes. */
	enum err_code rc = aws_log_in(a, &login, err);
	if (rc != ERR_OK)
		return ERR_NOTFOUND;
	if (form->failed || !str_format(how, sizeof(how), "aws:amz:%s:ec2", a->region) ||
		!str_format(session, sizeof(session), "X-Amz-Security-Token: %s", login.session))
		return err_set(err, ERR_LIMIT, 0, "the request is too long");
	struct http_request req = { .method = "POST",
		.url = a->endpoint,
		.body = buf_str(form),
		.body_len = form->len,
		.content_type = "application/x-www-form-urlencoded; charset=utf-8",
		.headers = { login.session[0] != '\0' ? session : NULL },
		.user = login.key,
		.password = login.secret,
		.aws_sigv4 = how,
		.connect_ms = CONNECT_MS };
	web_call(&a->web, &req, ANSWER_MS, out);
	explicit_bzero(&login, sizeof(login));
	explicit_bzero(session, sizeof(session));
	if (out->status == 200)
		return ERR_OK;
	if (out->status == 0)
		return err_set(err, ERR_CLOSED, 0, "%s", out->why);
	bool told = aws_xml_word(buf_str(&out->body), "Code", code, sizeof(code));
	return err_set(err, ERR_DENIED, 0, "HTTP %ld, %s", out->status, told ? code : "no reason");
}

static void add_tag(struct buf *form, int number, const char *key, const char *value)
{
	buf_addf(form, "&Tag.%d.Key=%s&Tag.%d.Value=", number, key, number);
	buf_add_percent_encoded(form, value, "");
}

static enum err_code tag_instance(const struct tagging *t, struct web_answer *out, struct err *err)
{
	AUTO(buf) form = BUF_INIT(FORM_MAX);
	buf_adds(&form, "Action=CreateTags" VERSION "&ResourceId.1=");
	buf_add_percent_encoded(&form, t->aws->instance, "");
	add_tag(&form, 1, "Role", t->role);
	return call_ec2(t->aws, &form, out, err);
}

static enum err_code tag_volumes(const struct tagging *t, struct web_answer *out, struct err *err)
{
	AUTO(buf) ask = BUF_INIT(FORM_MAX);
	AUTO(buf) form = BUF_INIT(FORM_MAX);
	AUTO(buf) name = BUF_INIT(FORM_MAX);
	buf_adds(&ask, "Action=DescribeVolumes" VERSION
		       "&Filter.1.Name=attachment.instance-id&Filter.1.Value.1=");
	buf_add_percent_encoded(&ask, t->aws->instance, "");
	enum err_code rc = call_ec2(t->aws, &ask, out, err);
	if (rc != ERR_OK)
		return rc;
	buf_adds(&form, "Action=CreateTags" VERSION);
	int count = aws_add_volumes(&form, buf_str(&out->body));
	if (count < 0)
		return err_set(err, ERR_DENIED, 0, "could not parse the list of volumes");
	if (count == 0)
		return ERR_OK;
	buf_addf(&name, "spilo_%s", t->cluster);
	add_tag(&form, 1, "Name", buf_str(&name));
	add_tag(&form, 2, "Role", t->role);
	add_tag(&form, 3, "Instance", t->aws->instance);
	return call_ec2(t->aws, &form, out, err);
}

/* Tries for RETRY_MS while EC2 refuses: its limits on calls pass, and a role may get its rights
 * late. */
static enum err_code insist(const struct tagging *t, const char *what,
	enum err_code (*step)(const struct tagging *t, struct web_answer *out, struct err *err))
{
	struct aws_retry retry = { FIRST_DELAY_MS, clock_boot_ms() + RETRY_MS };
	struct rng rng;
	bool told = false;
	rng_seed_random(&rng);
	for (int silent = 0;;) {
		struct err err = ERR_INIT;
		struct web_answer out = { 0 };
		enum err_code rc = step(t, &out, &err);
		web_answer_done(&out);
		silent = rc == ERR_CLOSED ? silent + 1 : 0;
		if (rc == ERR_OK)
			return ERR_OK;
		bool again = rc == ERR_DENIED || (rc == ERR_CLOSED && silent < NO_ANSWER_MAX);
		int64_t jitter_ms = (int64_t)rng_below(&rng, JITTER_MS);
		int64_t wait_ms = again ? aws_retry_ms(&retry, clock_boot_ms(), jitter_ms) : -1;
		if (wait_ms < 0) {
			log_error("could not set the tags of %s: %s", what, err.text);
			return rc;
		}
		if (!told)
			log_warning(
				"could not set the tags of %s: %s, trying again", what, err.text);
		told = true;
		wait_sleep(wait_ms);
	}
}

int patroni_aws(int argc, char **argv)
{
	static struct aws aws;
	struct err err = ERR_INIT;
	if (argc != 4 || (strcmp(argv[1], "on_start") != 0 && strcmp(argv[1], "on_stop") != 0 &&
				 strcmp(argv[1], "on_role_change") != 0)) {
		(void)fprintf(stderr, "Usage: %s action role name\n", argc > 0 ? argv[0] : "");
		return NO_CALL;
	}
	companion_log_open(NULL);
	if (web_open(&aws.web, &err) != ERR_OK) {
		log_error("%s", err.text);
		return NO_CALL;
	}
	enum err_code rc = aws_identify(&aws, &err);
	if (rc != ERR_OK) {
		log_error("could not use the AWS metadata service: %s", err.text);
		web_done(&aws.web);
		return ENDED;
	}
	struct tagging t = { .aws = &aws, .role = argv[2], .cluster = argv[3] };
	rc = insist(&t, "the instance", tag_instance);
	if (rc == ERR_OK)
		rc = insist(&t, "its volumes", tag_volumes);
	web_done(&aws.web);
	return rc == ERR_OK || rc == ERR_DENIED ? ENDED : NO_CALL;
}
