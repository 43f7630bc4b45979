/* What the companion programs share: their names, command lines, log and sleep. See companions.h.
 */
#include "ctl/companions/companions.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/core/buf.h"
#include "common/core/log.h"
#include "common/core/str.h"

static const char *program = "";

companion_fn companion_find(const char *name)
{
	static const struct {
		const char *name;
		companion_fn run;
	} all[] = { { "patroni_barman", patroni_barman },
		{ "patroni_wale_restore", patroni_wale_restore }, { "patroni_aws", patroni_aws } };
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		if (strcmp(all[i].name, name) == 0) {
			program = all[i].name;
			return all[i].run;
		}
	}
	return NULL;
}

void companion_refuse(const char *fmt, ...)
{
	AUTO(buf) text = BUF_INIT(4096);
	va_list ap;
	va_start(ap, fmt);
	buf_addv(&text, fmt, ap);
	va_end(ap);
	(void)fflush(stdout);
	(void)fprintf(stderr, "%s: error: %s\n", program, buf_str(&text));
	exit(2);
}

static const struct opt *known(const struct opt *opts, const char *word)
{
	size_t len = strcspn(word, "=");
	for (const struct opt *o = opts; o->name != NULL; o++) {
		if (word[0] != '-' && o->letter == word[0])
			return o;
		if (strncmp(word, "--", 2) != 0)
			continue;
		const char *names[] = { o->name, o->alias };
		for (size_t i = 0; i < ARRAY_LEN(names); i++)
			if (names[i] != NULL && strlen(names[i]) == len - 2 &&
				strncmp(names[i], word + 2, len - 2) == 0)
				return o;
	}
	return NULL;
}

/* Takes the options out of argv that opts does not have; the new argc. */
static int leave_out_unknown(const struct companion_line *l, int argc, char **argv)
{
	int kept = 0;
	for (int i = 0; i < argc; i++) {
		bool option = argv[i][0] == '-' && argv[i][1] != '\0';
		if (strcmp(argv[i], "--") == 0 || (!option && l->first_word)) {
			while (i < argc)
				argv[kept++] = argv[i++];
			break;
		}
		if (!option) {
			argv[kept++] = argv[i];
			continue;
		}
		const struct opt *o = known(l->opts, argv[i][1] == '-' ? argv[i] : argv[i] + 1);
		if (o == NULL)
			continue;
		argv[kept++] = argv[i];
		if (o->takes_value && argv[i][1] == '-' && strchr(argv[i], '=') == NULL &&
			i + 1 < argc)
			argv[kept++] = argv[++i];
	}
	return kept;
}

void companion_help(const struct companion_line *l)
{
	printf("Usage: %s\n\n  %s\n\nOptions:\n", l->usage, l->about);
	for (const struct opt *o = l->opts; o->name != NULL; o++) {
		char left[64];
		if (!str_format(
			    left, sizeof(left), "--%s%s", o->name, o->takes_value ? " VALUE" : ""))
			continue;
		printf("  %-42s %s\n", left, o->help);
	}
}

void companion_read(struct args *a, const struct companion_line *l, int *argc, char ***argv)
{
	struct err err = ERR_INIT;
	AUTO(buf) missing = BUF_INIT(1000);
	if (l->lenient)
		*argc = leave_out_unknown(l, *argc, *argv);
	enum err_code rc = args_read(a, l->opts, l->first_word, *argc, *argv, &err);
	if (args_has(a, "help")) {
		companion_help(l);
		exit(0);
	}
	if (rc != ERR_OK)
		companion_refuse("%s", err.text);
	for (const char *const *name = l->required; *name != NULL; name++)
		if (!args_has(a, *name))
			buf_addf(&missing, "%s--%s", missing.len > 0 ? ", " : "", *name);
	if (missing.len > 0)
		companion_refuse("missing: %s (see --help)", buf_str(&missing));
	*argc -= a->consumed;
	*argv += a->consumed;
}

int64_t companion_number(const struct args *a, const char *name, int64_t def)
{
	const char *text = args_value(a, name);
	int64_t n = def;
	if (text != NULL && (!str_to_i64(text, &n) || n < 0 || n > INT32_MAX))
		companion_refuse("--%s: '%s' is not a non-negative integer", name, text);
	return n;
}

void companion_log_open(const char *path)
{
	int fd = 2;
	if (path != NULL)
		fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
	if (fd < 0)
		companion_refuse("--log-file: %s cannot be written: %m", path);
	log_open("", fd, LOG_INFO);
}
