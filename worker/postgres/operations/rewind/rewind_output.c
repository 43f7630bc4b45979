/* See rewind_output.h. Worker process. */
#include "worker/postgres/operations/rewind/rewind_output.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LINE_END "%) copied"
#define BREAKS	 "\r\n" /* Old versions end the line with a carriage return. */

static const char *end_of_progress(const char *output)
{
	for (const char *at; (at = strstr(output, LINE_END)) != NULL;)
		output = at + strlen(LINE_END);
	return output;
}

const char *rewind_output_after_progress(const char *output)
{
	const char *end = end_of_progress(output);
	return end + strspn(end, BREAKS);
}

bool rewind_output_progress(const char *output, int64_t *out_done_bytes, int64_t *out_total_bytes)
{
	const char *line = end_of_progress(output);
	while (line > output && strchr(BREAKS, line[-1]) == NULL)
		line--;
	/* The first line is not used, because its beginning may have been cut off. */
	char done[16], total[16], bracket;
	if (line == output || sscanf(line, " %15[0-9]/%15[0-9] kB %c", done, total, &bracket) != 3)
		return false;
	*out_done_bytes = strtoll(done, NULL, 10) * 1024;
	*out_total_bytes = strtoll(total, NULL, 10) * 1024;
	return true;
}
