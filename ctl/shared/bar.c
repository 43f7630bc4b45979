/* See bar.h. Part of pgregentctl. */
#include "ctl/shared/bar.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/access/view.h"
#include "ctl/terminal/table.h"
#include "ctl/terminal/text.h"

#define POLL_MS		500
#define RESPONSE_MS	3000
#define CELLS_MIN	10
#define CELLS_MAX	30
#define DEFAULT_COLUMNS 80

struct watched {
	const json_t *member;
	struct http_call *call; /* NULL = none under way */
	json_t *report;		/* owned; NULL = the last request brought none */
};

/* There is one terminal, so there is one line. */
static struct {
	struct ctl *c;
	struct watched members[LIMIT_MEMBERS];
	unsigned count;
	unsigned drawn_columns;
	bool hidden;
	struct loop_timer timer;
} bar;

/* The last column stays empty, because some terminals wrap as soon as it is written. */
static unsigned usable_columns(void)
{
	struct winsize size;
	bool known = ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 1;
	return (known ? size.ws_col : DEFAULT_COLUMNS) - 1u;
}

static const struct watched *busy_member(void)
{
	static const char *const signs[] = { "progress.text", "operation" };
	for (size_t k = 0; !bar.hidden && k < ARRAY_LEN(signs); k++) {
		for (unsigned i = 0; i < bar.count; i++) {
			if (json_path_str(bar.members[i].report, signs[k]) != NULL)
				return &bar.members[i];
		}
	}
	return NULL;
}

static void describe(const struct watched *w, struct buf *out)
{
	const char *text = json_path_str(w->report, "progress.text");
	buf_add_shown(out, member_str(w->member, "name"));
	buf_adds(out, ": ");
	buf_add_shown(out, text != NULL ? text : member_str(w->report, "operation"));
	if (text != NULL)
		return;
	buf_adds(out, ", state ");
	buf_add_shown(out, member_str(w->report, "state"));
}

/* Returns the columns that it took. The text comes first, so a narrow terminal gets no bar. */
static unsigned add_cells(const json_t *report, unsigned free_columns, struct buf *out)
{
	const json_t *done = json_path(report, "progress.done_bytes");
	double total = json_number_value(json_path(report, "progress.total_bytes"));
	unsigned frame = sizeof("[] ") - 1;
	if (!json_is_number(done) || total <= 0 || free_columns < CELLS_MIN + frame)
		return 0;
	unsigned cells = free_columns - frame < CELLS_MAX ? free_columns - frame : CELLS_MAX;
	bool colour = text_has_colour(stderr);
	buf_adds(out, colour ? "[\033[32m" : "[");
	for (unsigned i = 1; i <= cells; i++)
		buf_adds(out, json_number_value(done) / total * cells >= i ? "#" : "-");
	buf_adds(out, colour ? "\033[0m] " : "] ");
	return cells + frame;
}

static size_t bytes_that_fit(const struct buf *text, unsigned columns)
{
	size_t len = text->len;
	while (len > 0 && (table_width(text->data, len) > columns ||
				  ((unsigned char)buf_str(text)[len] & 0xc0) == 0x80))
		len--;
	return len;
}

/* Blanks overwrite the previous line, which works on a terminal without escape sequences too. */
static void draw(const struct watched *w)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	AUTO(buf) cells = BUF_INIT(ENTRY_TEXT_BYTES);
	unsigned columns = usable_columns();
	if (w == NULL && bar.drawn_columns == 0)
		return;
	if (w != NULL)
		describe(w, &text);
	size_t len = bytes_that_fit(&text, columns);
	unsigned used = table_width(buf_str(&text), len);
	if (w != NULL)
		used += add_cells(w->report, columns - used, &cells);
	unsigned before = bar.drawn_columns < columns ? bar.drawn_columns : columns;
	(void)fprintf(stderr, "\r%s%.*s%*s%s", buf_str(&cells), (int)len, buf_str(&text),
		before > used ? (int)(before - used) : 0, "", w == NULL ? "\r" : "");
	bar.drawn_columns = used;
}

/* Patroni responds to this path with its health check, which has neither of the fields. */
static void on_report(const struct http_reply *r, void *arg)
{
	struct watched *w = arg;
	w->call = NULL;
	json_decref(w->report);
	w->report = r->status == 200 && r->body != NULL ? json_read(r->body, r->len, NULL) : NULL;
	draw(busy_member());
}

static void poll_members(struct loop *l, void *arg)
{
	(void)arg;
	for (unsigned i = 0; i < bar.count; i++) {
		struct watched *w = &bar.members[i];
		if (w->call == NULL)
			w->call = rest_get_start(
				bar.c, w->member, "/pgregent/member", RESPONSE_MS, on_report, w);
	}
	loop_timer_set(l, &bar.timer, clock_boot_ms() + POLL_MS, poll_members, NULL);
}

void bar_watch(struct ctl *c, const json_t *member)
{
	if (member == NULL || bar.count == LIMIT_MEMBERS || !isatty(STDERR_FILENO))
		return;
	(void)fflush(stdout);
	bar.c = c;
	bar.hidden = false;
	bar.members[bar.count++] = (struct watched){ .member = member };
	loop_timer_set(&c->loop, &bar.timer, clock_boot_ms() + POLL_MS, poll_members, NULL);
}

void bar_hide(bool hidden)
{
	(void)fflush(stdout);
	bar.hidden = hidden;
	draw(busy_member());
}

void bar_end(void)
{
	if (bar.count == 0)
		return;
	loop_timer_stop(&bar.c->loop, &bar.timer);
	for (unsigned i = 0; i < bar.count; i++) {
		if (bar.members[i].call != NULL)
			http_cancel(bar.members[i].call);
		json_decref(bar.members[i].report);
	}
	bar.count = 0;
	draw(NULL);
}
