/* Reads logs, certificates and files of /proc for doctor, report and generate. Part of pgregentctl.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "ctl/access/file_tail.h"

int file_tail_read(const char *path, size_t max_bytes, struct buf *out, bool *out_cut)
{
	struct stat st;
	char chunk[8192];
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
	if (fd < 0 || fstat(fd, &st) < 0)
		return errno;
	if (!S_ISREG(st.st_mode))
		return EINVAL;
	bool cut = st.st_size > (off_t)max_bytes;
	if (cut && lseek(fd, st.st_size - (off_t)max_bytes, SEEK_SET) < 0)
		return errno;
	if (out_cut != NULL)
		*out_cut = cut;
	for (size_t left = max_bytes; left > 0;) {
		ssize_t n = read(fd, chunk, left < sizeof(chunk) ? left : sizeof(chunk));
		if (n < 0)
			return errno;
		if (n == 0)
			break;
		buf_add(out, chunk, (size_t)n);
		left -= (size_t)n;
	}
	return out->failed ? ENOMEM : 0;
}
