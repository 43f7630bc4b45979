/* See background.h. Run by the supervisor. */
#include "supervisor/background.h"

#include <errno.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/log.h"
#include "common/core/str.h"

#define DRAIN_MAX 16 /* reads per turn: a chatty one must not hold the loop */

void output_lines_log(struct output_lines *l, const char *name, const char *bytes, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		if (bytes[i] != '\n' && l->len < sizeof(l->text) - 1) {
			l->text[l->len++] = bytes[i];
			continue;
		}
		l->text[l->len] = '\0';
		if (l->len > 0)
			log_info("%s: %s", name, l->text);
		l->len = 0;
	}
}

void background_init(struct background *b)
{
	for (unsigned i = 0; i < BACKGROUND_MAX; i++)
		b->out[i].fd = -1;
}

static struct background_output *place(struct background *b)
{
	for (unsigned i = 0; i < BACKGROUND_MAX; i++) {
		if (b->out[i].fd < 0)
			return &b->out[i];
	}
	struct background_output *oldest = &b->out[b->next];
	b->next = (b->next + 1) % BACKGROUND_MAX;
	log_warning(
		"%s: no longer logging the output of its background processes: %d newer commands have some",
		oldest->name, BACKGROUND_MAX);
	fd_close(&oldest->fd);
	return oldest;
}

void background_take(
	struct background *b, int fd, const char *name, const struct output_lines *lines)
{
	struct background_output *o = place(b);
	o->fd = fd;
	o->lines = *lines;
	str_copy_end(o->name, sizeof(o->name), name);
}

void background_drain(struct background_output *o)
{
	static char bytes[4096];
	for (unsigned i = 0; i < DRAIN_MAX && o->fd >= 0; i++) {
		ssize_t n = read(o->fd, bytes, sizeof(bytes));
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0 && errno == EAGAIN)
			return;
		if (n <= 0)
			fd_close(&o->fd);
		else
			output_lines_log(&o->lines, o->name, bytes, (size_t)n);
	}
}

bool background_any(const struct background *b)
{
	bool any = false;
	for (unsigned i = 0; i < BACKGROUND_MAX; i++)
		any |= b->out[i].fd >= 0;
	return any;
}
