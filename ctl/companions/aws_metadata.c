/* See aws.h. A metadata service of version 2 hands out a token first; one of version 1 knows none.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/json.h"
#include "ctl/companions/aws.h"

#define SERVICE	  "http://169.254.169.254"
#define ANSWER_MS 2100
#define ROLE	  "/latest/meta-data/iam/security-credentials/"
#define FILE_MAX  65536

static enum err_code ask(struct aws *a, const char *method, const char *path, const char *header,
	struct web_answer *out, struct err *err)
{
	const char *set = getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT");
	char base[LIMIT_URL], url[LIMIT_URL * 2];
	if (!str_copy(base, sizeof(base), set != NULL && set[0] != '\0' ? set : SERVICE))
		return err_set(err, ERR_LIMIT, 0, "AWS_EC2_METADATA_SERVICE_ENDPOINT is too long");
	for (size_t n = strlen(base); n > 0 && base[n - 1] == '/'; n--)
		base[n - 1] = '\0';
	if (!str_format(url, sizeof(url), "%s%s", base, path))
		return err_set(err, ERR_LIMIT, 0, "the name of the role is too long");
	struct http_request req = {
		.method = method, .url = url, .connect_ms = ANSWER_MS, .headers = { header }
	};
	web_call(&a->web, &req, ANSWER_MS, out);
	return ERR_OK;
}

static enum err_code get(struct aws *a, const char *path, struct web_answer *out, struct err *err)
{
	char header[AWS_TOKEN_MAX + 64] = "";
	if (a->token[0] != '\0' &&
		!str_format(header, sizeof(header), "X-aws-ec2-metadata-token: %s", a->token))
		return err_set(err, ERR_LIMIT, 0, "the token is too long");
	enum err_code rc = ask(a, "GET", path, header[0] != '\0' ? header : NULL, out, err);
	if (rc != ERR_OK)
		return rc;
	if (out->status == 200 && out->body.len > 0)
		return ERR_OK;
	if (out->status == 0)
		return err_set(err, ERR_CLOSED, 0, "%s", out->why);
	return err_set(err, ERR_PROTO, 0, "%s: HTTP %ld%s", path, out->status,
		out->status == 200 ? ", empty" : "");
}

static enum err_code fetch_token(struct aws *a, struct web_answer *out, struct err *err)
{
	enum err_code rc = ask(a, "PUT", "/latest/api/token",
		"X-aws-ec2-metadata-token-ttl-seconds: 21600", out, err);
	if (rc != ERR_OK)
		return rc;
	if (out->status == 0 && !out->timed_out)
		return err_set(err, ERR_CLOSED, 0, "%s", out->why);
	if (out->status == 200 &&
		(!aws_is_word(buf_str(&out->body)) ||
			!str_copy(a->token, sizeof(a->token), buf_str(&out->body))))
		return err_set(err, ERR_PROTO, 0, "the token is not valid");
	return ERR_OK;
}

/* A text of a document that may go into a header or an address. */
static bool take(const json_t *doc, const char *key, char *out, size_t out_len)
{
	const char *text = json_path_str(doc, key);
	return text != NULL && aws_is_word(text) && str_copy(out, out_len, text);
}

/* Only what is found in names of regions: they become part of a host's name. */
static bool is_region(const char *text)
{
	return text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-")] == '\0';
}

static enum err_code choose_endpoint(struct aws *a, struct web_answer *out, struct err *err)
{
	const char *set = getenv("AWS_ENDPOINT_URL_EC2");
	if (set == NULL || set[0] == '\0')
		set = getenv("AWS_ENDPOINT_URL");
	if (set != NULL && set[0] != '\0')
		return web_join(set, "", a->endpoint, sizeof(a->endpoint))
			       ? ERR_OK
			       : err_set(err, ERR_INVAL, 0, "AWS_ENDPOINT_URL_EC2 is not a URL");
	/* China and the closed partitions have domains of their own. */
	const char *domain = "amazonaws.com";
	if (get(a, "/latest/meta-data/services/domain", out, err) == ERR_OK &&
		aws_is_word(buf_str(&out->body)) && strpbrk(buf_str(&out->body), "/@:?#") == NULL)
		domain = buf_str(&out->body);
	return str_format(a->endpoint, sizeof(a->endpoint), "https://ec2.%s.%s/", a->region, domain)
		       ? ERR_OK
		       : err_set(err, ERR_LIMIT, 0, "the domain of this region is too long");
}

enum err_code aws_identify(struct aws *a, struct err *err)
{
	struct web_answer out = { 0 };
	enum err_code rc = fetch_token(a, &out, err);
	if (rc == ERR_OK)
		rc = get(a, "/latest/dynamic/instance-identity/document", &out, err);
	if (rc == ERR_OK) {
		json_auto_t *doc = json_read(buf_str(&out.body), out.body.len, err);
		if (!take(doc, "instanceId", a->instance, sizeof(a->instance)) ||
			!take(doc, "region", a->region, sizeof(a->region)) || !is_region(a->region))
			rc = err_set(err, ERR_PARSE, 0, "no instanceId and region in its response");
	}
	if (rc == ERR_OK)
		rc = choose_endpoint(a, &out, err);
	web_answer_done(&out);
	return rc;
}

static bool from_environment(struct aws_login *l)
{
	const char *key = getenv("AWS_ACCESS_KEY_ID"), *secret = getenv("AWS_SECRET_ACCESS_KEY");
	const char *session = getenv("AWS_SESSION_TOKEN");
	return key != NULL && secret != NULL && str_copy(l->key, sizeof(l->key), key) &&
	       str_copy(l->secret, sizeof(l->secret), secret) &&
	       str_copy(l->session, sizeof(l->session), session != NULL ? session : "");
}

static bool from_file(struct aws_login *l)
{
	const char *set = getenv("AWS_SHARED_CREDENTIALS_FILE"), *home = getenv("HOME");
	const char *profile = getenv("AWS_PROFILE");
	char path[LIMIT_PATH];
	if (set != NULL ? !str_copy(path, sizeof(path), set)
			: !str_format(path, sizeof(path), "%s/.aws/credentials",
				  home != NULL ? home : ""))
		return false;
	FILE *f = fopen(path, "re");
	if (f == NULL)
		return false;
	AUTO(buf) decoded = BUF_INIT(FILE_MAX);
	struct err err = ERR_INIT;
	enum err_code rc = text_input_read(f, &decoded, &err);
	(void)fclose(f);
	if (rc != ERR_OK)
		return false;
	const char *text = buf_str(&decoded);
	if (profile == NULL)
		profile = "default";
	if (!aws_ini_value(text, profile, "aws_session_token", l->session, sizeof(l->session)))
		l->session[0] = '\0';
	return aws_ini_value(text, profile, "aws_access_key_id", l->key, sizeof(l->key)) &&
	       aws_ini_value(text, profile, "aws_secret_access_key", l->secret, sizeof(l->secret));
}

static enum err_code from_role(struct aws *a, struct aws_login *l, struct err *err)
{
	struct web_answer out = { 0 };
	char path[LIMIT_URL];
	enum err_code rc = get(a, ROLE, &out, err);
	if (rc == ERR_OK) {
		const char *names = buf_str(&out.body);
		if (!str_format(
			    path, sizeof(path), ROLE "%.*s", (int)strcspn(names, "\r\n"), names))
			rc = err_set(err, ERR_LIMIT, 0, "the name of the role is too long");
	}
	if (rc == ERR_OK)
		rc = get(a, path, &out, err);
	if (rc == ERR_OK) {
		json_auto_t *doc = json_read(buf_str(&out.body), out.body.len, err);
		if (!take(doc, "AccessKeyId", l->key, sizeof(l->key)) ||
			!take(doc, "SecretAccessKey", l->secret, sizeof(l->secret)) ||
			!take(doc, "Token", l->session, sizeof(l->session)))
			rc = err_set(err, ERR_PARSE, 0, "the role has no credentials");
	}
	web_answer_done(&out);
	return rc;
}

enum err_code aws_log_in(struct aws *a, struct aws_login *out, struct err *err)
{
	enum err_code rc =
		from_environment(out) || from_file(out) ? ERR_OK : from_role(a, out, err);
	if (rc != ERR_OK)
		return err_wrap(err, "no AWS credentials in the environment, a file or a role");
	if (!aws_is_word(out->key) || !aws_is_word(out->secret) ||
		(out->session[0] != '\0' && !aws_is_word(out->session)))
		return err_set(err, ERR_INVAL, 0, "the AWS credentials contain invalid characters");
	return ERR_OK;
}
