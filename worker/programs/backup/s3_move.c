/* Moves an object of a repository on S3, for which pgBackRest has no supported command. The place
 * and the keys are those of pgBackRest's configuration. Part of pgregent-backup. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "worker/programs/backup/backup.h"

#define EMPTY_SHA256 "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
#define TOKEN_MAX    8192

struct outcome {
	bool done, ok;
	const char *expected; /* in the body */
	struct path error;
};

static json_t *read_options(const struct repo *r)
{
	AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
	json_t *options = json_object();
	if (!files_read(r->config, &text))
		fail("could not read %s", r->config);
	for (char *rest = text.data, *line; (line = strsep(&rest, "\n")) != NULL;) {
		const char *key = strsep(&line, "=");
		if (line != NULL && str_starts(key, "repo1-"))
			json_object_set_new(options, key + strlen("repo1-"), json_string(line));
	}
	return options;
}

bool s3_can_move(const struct repo *r)
{
	json_auto_t *options = read_options(r);
	return str_eq(json_path_str(options, "type"), "s3") &&
	       json_path_text(options, "host") == NULL &&
	       json_path_text(options, "s3-sse-customer-key") == NULL &&
	       json_path_text(options, "s3-key") != NULL &&
	       json_path_text(options, "s3-key-secret") != NULL;
}

static struct path key_of(const json_t *options, const char *file)
{
	AUTO(buf) key = BUF_INIT(3 * LIMIT_PATH);
	const char *top = json_path_or_empty(options, "path");
	buf_add_percent_encoded(&key, path_of("%s/%s", str_eq(top, "/") ? "" : top, file).s, "/");
	return path_of("%s", buf_str(&key));
}

static struct path url_of(const json_t *options, const char *file)
{
	const char *bucket = json_path_or_empty(options, "s3-bucket");
	const char *host = json_path_or_empty(options, "s3-endpoint");
	const char *port = json_path_or_empty(options, "storage-port");
	struct path address = path_of(strchr(host, ':') != NULL ? "[%s]%s%s" : "%s%s%s", host,
		str_eq(port, "443") ? "" : ":", str_eq(port, "443") ? "" : port);
	return str_eq(json_path_str(options, "s3-uri-style"), "path")
		       ? path_of("https://%s/%s%s", address.s, bucket, key_of(options, file).s)
		       : path_of("https://%s.%s%s", bucket, address.s, key_of(options, file).s);
}

/* S3 can report a failed copy with the status 200. Only the code of an error is shown, because the
 * rest may quote the access key. */
static void on_reply(const struct http_reply *reply, void *arg)
{
	struct outcome *o = arg;
	const char *body = reply->body != NULL ? reply->body : "";
	const char *code = memmem(body, reply->len, "<Code>", strlen("<Code>"));
	size_t len = 0;
	code = code != NULL ? code + strlen("<Code>") : body + reply->len;
	while (code + len < body + reply->len && len < 64 && code[len] != '<')
		len++;
	o->done = true;
	o->ok = reply->status / 100 == 2 &&
		memmem(body, reply->len, o->expected, strlen(o->expected)) != NULL;
	o->error = reply->status == 0 ? path_of("%.300s", reply->text)
				      : path_of("status %ld %.*s", reply->status, (int)len, code);
}

/* With a source, this copies that to the file. Without one, it deletes the file. */
static void send_request(const json_t *options, const char *file, const char *source)
{
	static struct loop loop;
	static struct http *http;
	AUTO(buf) token = BUF_INIT(TOKEN_MAX);
	struct err err = ERR_INIT;
	struct outcome o = { .expected = source != NULL ? "<CopyObjectResult" : "" };
	struct path url = url_of(options, file);
	struct path how = path_of("aws:amz:%s:s3", json_path_or_empty(options, "s3-region"));
	struct path from =
		path_of("x-amz-copy-source: /%s%s", json_path_or_empty(options, "s3-bucket"),
			key_of(options, source != NULL ? source : "").s);
	struct path kms = path_of("x-amz-server-side-encryption-aws-kms-key-id: %s",
		json_path_or_empty(options, "s3-kms-key-id"));
	struct http_request req = { .method = source != NULL ? "PUT" : "DELETE",
		.url = url.s,
		.headers = { "x-amz-content-sha256: " EMPTY_SHA256 },
		.user = json_path_str(options, "s3-key"),
		.password = json_path_str(options, "s3-key-secret"),
		.aws_sigv4 = how.s,
		.tls = { .cacert = json_path_str(options, "storage-ca-file"),
			.verify = str_eq(json_path_str(options, "storage-verify-tls"), "n")
					  ? HTTP_VERIFY_NONE
					  : HTTP_VERIFY_FULL },
		.deadline_ms = clock_boot_ms() + ASK_S * 1000 };
	unsigned count = 1;
	buf_addf(&token, "x-amz-security-token: %s", json_path_or_empty(options, "s3-token"));
	if (json_path_text(options, "s3-token") != NULL)
		req.headers[count++] = buf_str(&token);
	if (source != NULL)
		req.headers[count++] = from.s;
	if (source != NULL && json_path_text(options, "s3-kms-key-id") != NULL) {
		req.headers[count++] = "x-amz-server-side-encryption: aws:kms";
		req.headers[count] = kms.s;
	}
	if (http == NULL) {
		loop_init(&loop);
		if (http_new(&http, &loop, &err) != ERR_OK)
			fail("%s", err.text);
	}
	http_send(http, &req, on_reply, NULL, &o);
	while (!o.done) {
		if (loop_turn(&loop, 1000, &err) != ERR_OK)
			fail("%s", err.text);
	}
	if (!o.ok)
		fail("could not %s %s on S3: %s", source != NULL ? "write" : "delete", file,
			o.error.s);
}

static void move_object(const json_t *options, const char *from, const char *to)
{
	send_request(options, to, from);
	send_request(options, from, NULL);
}

void s3_move(const struct repo *r, const char *from, const char *to)
{
	json_auto_t *options = read_options(r);
	const char *last = strrchr(from, '/') + 1, *name;
	json_t *entry;
	bool wal_directory =
		strlen(last) == strlen("0000000200000000") && strchr(last, '.') == NULL;
	bool backup = str_starts(from, "backup/") && strchr(last, '.') == NULL;
	if (!wal_directory && !backup) {
		move_object(options, from, to);
		return;
	}
	json_auto_t *files = repo_json(
		r, (const char *[]){ "repo-ls", "--output=json", "--recurse", from, NULL });
	json_object_foreach(files, name, entry)
	{
		if (str_eq(json_path_str(entry, "type"), "file"))
			move_object(options, path_of("%s/%s", from, name).s,
				path_of("%s/%s", to, name).s);
	}
}
