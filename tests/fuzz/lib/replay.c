/* Takes the place of libFuzzer in the build with gcc: runs a fuzz target on each file that is named
 * on the command line. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/fuzz/lib/fuzz.h"

#define INPUT_TIMEOUT_S 60 /* SIGALRM ends a target that hangs */

static bool replay(const char *path)
{
	struct stat st;
	FILE *f = fopen(path, "re");
	if (f == NULL)
		return false;
	uint8_t *data = fstat(fileno(f), &st) == 0 ? malloc((size_t)st.st_size) : NULL;
	bool whole = data != NULL && fread(data, 1, (size_t)st.st_size, f) == (size_t)st.st_size;
	/* The IPC targets need the low descriptor numbers for themselves. */
	fclose(f);
	alarm(INPUT_TIMEOUT_S);
	if (whole)
		LLVMFuzzerTestOneInput(data, (size_t)st.st_size);
	free(data);
	return whole;
}

int main(int argc, char **argv)
{
	if (argc < 2) {
		fprintf(stderr, "usage: %s FILE...\n", argv[0]);
		return 2;
	}
	for (int i = 1; i < argc; i++) {
		if (!replay(argv[i])) {
			fprintf(stderr, "could not read %s: %m\n", argv[i]);
			return 1;
		}
	}
	return 0;
}
