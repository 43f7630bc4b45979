/* See deliver.h. */
#include "worker/oneshot/deliver.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/core/child.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "common/status/chat_format.h"

#define BODY_SHOWN_BYTES 1000
#define REPLY_BYTES	 (1024 * 1024)
#define PIECE_MIN_BYTES	 4 /* a shorter piece of the URL also occurs in ordinary words */

struct post {
	struct loop loop;
	const char *url;
	enum deliver_status status;
};

/* The length of the longest piece of the URL that the text begins with. */
static size_t piece_length(const char *url, const char *text)
{
	static const char separators[] = "/:@?&=#";
	size_t longest = 0;
	for (const char *p = strstr(url, "://"); *(p += strspn(p, separators)) != '\0';) {
		size_t len = strcspn(p, separators);
		if (len >= PIECE_MIN_BYTES && len > longest && strncasecmp(text, p, len) == 0)
			longest = len;
		p += len;
	}
	return longest;
}

/* Errors name the host, and many servers repeat the path. Either can be the secret. */
static void print_masked(FILE *to, const char *url, const char *text)
{
	for (size_t shown = 0; *text != '\0' && shown < BODY_SHOWN_BYTES; shown++) {
		size_t len = piece_length(url, text);
		if (len > 0)
			fputs("***", to);
		else
			fputc(*text, to);
		text += len > 0 ? len : 1;
	}
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct post *post = arg;
	loop_stop(&post->loop);
	if (r->status != 0) {
		AUTO_FREE char *body = strndup(r->len > 0 ? r->body : "", r->len);
		post->status = r->status / 100 == 2 ? DELIVER_DONE : DELIVER_FAILED;
		printf("the receiver responded with HTTP status %ld%s", r->status,
			r->status / 100 == 3 ? ", and redirects are not followed" : "");
		print_masked(stderr, post->url, body != NULL ? body : "");
		return;
	}
	post->status = r->unsent ? DELIVER_FAILED : DELIVER_UNKNOWN;
	if (r->timed_out && !r->unsent) {
		printf("the receiver did not respond within %d s", DELIVER_MS / 1000);
		return;
	}
	fputs(r->unsent ? "could not connect to the receiver: " : "the receiver did not respond: ",
		stdout);
	print_masked(stdout, post->url, r->text);
}

static enum deliver_status post_to(const char *url, const char *json)
{
	struct post post = { .url = url, .status = DELIVER_FAILED };
	struct err err = ERR_INIT;
	struct http *http = NULL;
	struct http_request request = { .method = "POST",
		.url = url,
		.body = json,
		.body_len = strlen(json),
		.content_type = "application/json",
		.tls.cacert = getenv("SSL_CERT_FILE"),
		.deadline_ms = clock_boot_ms() + DELIVER_MS,
		.resolve_first = true,
		.once = true,
		.reply_max = REPLY_BYTES };
	log_set_level(LOG_CRITICAL); /* the resolver would log the host */
	signal(SIGPIPE, SIG_IGN);
	loop_init(&post.loop);
	enum err_code rc = http_new(&http, &post.loop, &err);
	if (rc == ERR_OK) {
		http_send(http, &request, on_reply, NULL, &post);
		rc = loop_run(&post.loop, &err);
		http_free(http);
	}
	if (rc != ERR_OK)
		printf("could not send the request: %s", err.text);
	loop_done(&post.loop);
	return post.status;
}

/* The supervisor enforces the time limit, because it also ends the command's children. */
static enum deliver_status pipe_to(const char *command, const char *json)
{
	struct err err = ERR_INIT;
	AUTO_FD input = memfd_create("notification", MFD_CLOEXEC);
	struct child child = {
		.argv = (const char *[]){ command, NULL }, .input = input, .output = STDERR_FILENO
	};
	if (input < 0 || dprintf(input, "%s\n", json) < 0 || lseek(input, 0, SEEK_SET) < 0) {
		printf("could not prepare the command's input: %m");
		return DELIVER_FAILED;
	}
	unsetenv(DELIVER_JSON);
	if (child_start(&child, &err) != ERR_OK) {
		fputs(err.text, stdout);
		return DELIVER_FAILED;
	}
	child_wait(&child, WAIT_FOREVER);
	printf("the command %s %d",
		child.status < 0 ? "was killed by signal" : "exited with status",
		abs(child.status));
	return child.status == 0 ? DELIVER_DONE : DELIVER_FAILED;
}

enum deliver_status oneshot_deliver(void)
{
	const char *json = getenv(DELIVER_JSON), *url = getenv(DELIVER_URL);
	const char *command = getenv(DELIVER_COMMAND);
	json_auto_t *notification = json_read_str(json != NULL ? json : "");
	if (notification != NULL && url != NULL && strstr(url, "://") != NULL) {
		json_auto_t *body = chat_format(url, notification);
		AUTO_FREE char *text = json_compact(body);
		return post_to(url, text != NULL ? text : json);
	}
	if (json != NULL && command != NULL)
		return pipe_to(command, json);
	fputs("only the agent can use " DELIVER_OPTION "\n", stdout);
	return DELIVER_FAILED;
}
