/* Reads WAL records to find the end of the WAL. The headers of pages and records are the same from
 * PostgreSQL 10 on, and the content of a record is only checksummed. See wal_scan.h. */
#include "worker/programs/files/wal_scan.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/model/cluster.h"
#include "worker/programs/files/crc32c.h"
#include "worker/programs/files/pgdir.h"
#include "worker/programs/files/timelines.h"

#define PAGE_BYTES_MIN	  1024
#define PAGE_BYTES_MAX	  65536
#define SEGMENT_BYTES_MIN (1024 * 1024)
#define RECORD_BYTES_MAX  (1024 * 1024 * 1024)

/* Flags of a page. */
#define CONTINUES_RECORD  0x1
#define OVERWRITES_RECORD 0x8 /* it replaces the missing rest of a record that a crash cut off */
/* The record that ends a segment early. */
#define RMGR_XLOG   0
#define XLOG_SWITCH 0x40

/* The compiler pads these structs as it pads PostgreSQL's. */
struct page_header {
	uint16_t magic, flags;
	uint32_t timeline;
	uint64_t lsn;
	uint32_t continued_bytes;
};
struct segment_header {
	struct page_header page;
	uint64_t system_id;
	uint32_t segment_bytes, page_bytes;
};
struct record_header {
	uint32_t total_bytes, xid;
	uint64_t previous;
	uint8_t info, rmgr, padding[2];
	uint32_t crc;
};

struct reader {
	const struct fs *fs;
	uint32_t segment_bytes, page_bytes;
	/* The timeline that recovery heads for, and its ancestors in ascending order. */
	uint32_t target;
	const struct history_row *ancestors;
	unsigned ancestor_count;
	int fd; /* -1 = no segment is open */
	uint64_t segment;
	uint32_t file_timeline;
	bool page_loaded;
	struct page_header header;
	unsigned char page[PAGE_BYTES_MAX];
	uint64_t lsn;	     /* of the next byte */
	uint64_t record_end; /* estimated by the last page that has continued a record */
	enum err_code rc;
	struct err *err;
};

static bool is_power_of_two(uint32_t n)
{
	return n != 0 && (n & (n - 1)) == 0;
}

/* Recovery follows the newest timeline whose history file it finds, if that one descends from the
 * standby's own. */
static enum err_code choose_target(struct reader *r, uint32_t own, struct buf *rows)
{
	r->target = own;
	for (uint32_t tli = own + 1; tli > own && tli - own <= TIMELINES_MAX; tli++) {
		AUTO(buf) found = BUF_INIT(rows->max);
		struct err why = ERR_INIT;
		int64_t mtime_us;
		enum err_code rc = pgdir_history(r->fs, tli, &found, &mtime_us, &why);
		if (rc != ERR_OK && why.sys_errno == ENOENT)
			break;
		if (rc != ERR_OK) {
			*r->err = why;
			return rc;
		}
		const struct history_row *row = (const struct history_row *)found.data;
		size_t count = found.len / sizeof(*row), first = 0;
		while (first < count && row[first].timeline != own)
			first++;
		if (first == count)
			continue;
		buf_reset(rows);
		buf_add(rows, row + first, (count - first) * sizeof(*row));
		if (rows->failed)
			return err_set(r->err, ERR_NOMEM, 0, "history of timeline %u", tli);
		r->target = tli;
		r->ancestors = (const struct history_row *)rows->data;
		r->ancestor_count = (unsigned)(count - first);
	}
	return ERR_OK;
}

/* Returns false at the end of the file, and after an error, which it leaves in the reader. */
static bool read_at(struct reader *r, void *out, size_t len, off_t offset)
{
	ssize_t n = pread(r->fd, out, len, offset);
	if (n < 0)
		r->rc = err_set(r->err, ERR_SYS, errno, "read WAL segment %" PRIX64, r->segment);
	return n == (ssize_t)len;
}

/* As recovery does, this takes the file of the newest timeline that has begun by that segment. */
static bool open_segment(struct reader *r, uint64_t segment)
{
	char path[LIMIT_PATH + 48];
	uint64_t per_4gb = (UINT64_C(1) << 32) / r->segment_bytes;
	if (r->fd >= 0)
		close(r->fd);
	r->fd = -1;
	r->segment = segment;
	for (unsigned i = r->ancestor_count + 1; i-- > 0 && r->fd < 0;) {
		if (i > 0 && r->ancestors[i - 1].lsn / r->segment_bytes > segment)
			continue;
		r->file_timeline =
			i == r->ancestor_count ? r->target : (uint32_t)r->ancestors[i].timeline;
		snprintf(path, sizeof(path), "%s/pg_wal/%08X%08X%08X", r->fs->data_dir,
			r->file_timeline, (uint32_t)(segment / per_4gb),
			(uint32_t)(segment % per_4gb));
		r->fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		if (r->fd < 0 && errno != ENOENT) {
			r->rc = err_set(r->err, ERR_SYS, errno, "open %s", path);
			return false;
		}
	}
	struct segment_header h;
	if (r->fd < 0 || !read_at(r, &h, sizeof(h), 0))
		return false;
	if (h.page.lsn != segment * r->segment_bytes || h.segment_bytes != r->segment_bytes ||
		!is_power_of_two(h.page_bytes) || h.page_bytes < PAGE_BYTES_MIN ||
		h.page_bytes > PAGE_BYTES_MAX)
		return false;
	r->page_bytes = h.page_bytes;
	return true;
}

/* Loads the page that r->lsn is on, and steps over the page's header. A page of a recycled segment
 * still has its old LSN. */
static bool load_page(struct reader *r)
{
	uint64_t segment = r->lsn / r->segment_bytes;
	if ((r->fd < 0 || r->segment != segment) && !open_segment(r, segment))
		return false;
	uint64_t start = r->lsn - r->lsn % r->page_bytes, offset = start % r->segment_bytes;
	if (!r->page_loaded || r->header.lsn != start) {
		if (!read_at(r, r->page, r->page_bytes, (off_t)offset))
			return false;
		memcpy(&r->header, r->page, sizeof(r->header));
		r->page_loaded = true;
	}
	if (r->lsn == start)
		r->lsn += offset == 0 ? sizeof(struct segment_header) : sizeof(struct page_header);
	return r->header.lsn == start;
}

enum outcome { RECORD_INVALID, RECORD_VALID, RECORD_OVERWRITTEN };

/* Reads the record at r->lsn, which may go on over many pages. */
static enum outcome read_record(struct reader *r, struct record_header *out)
{
	uint32_t total, crc = 0;
	/* Records are aligned, so the length is always on the first page. */
	memcpy(&total, r->page + r->lsn % r->page_bytes, sizeof(total));
	if (total < sizeof(*out) || total > RECORD_BYTES_MAX)
		return RECORD_INVALID;
	for (uint32_t done = 0; done < total;) {
		if (r->lsn % r->page_bytes == 0) {
			if (!load_page(r))
				return RECORD_INVALID;
			if (r->header.flags & OVERWRITES_RECORD)
				return RECORD_OVERWRITTEN;
			if (!(r->header.flags & CONTINUES_RECORD) ||
				r->header.continued_bytes != total - done)
				return RECORD_INVALID;
			uint64_t rest = total - done;
			r->record_end = r->lsn + rest +
					(rest / r->page_bytes + 1) * sizeof(struct segment_header);
		}
		uint32_t at = (uint32_t)(r->lsn % r->page_bytes), n = r->page_bytes - at;
		uint32_t wanted = (done < sizeof(*out) ? (uint32_t)sizeof(*out) : total) - done;
		n = n < wanted ? n : wanted;
		if (done < sizeof(*out))
			memcpy((char *)out + done, r->page + at, n);
		else
			crc = crc32c(crc, r->page + at, n);
		done += n;
		r->lsn += n;
	}
	crc = crc32c(crc, out, offsetof(struct record_header, crc));
	return crc == out->crc ? RECORD_VALID : RECORD_INVALID;
}

static uint64_t round_up(uint64_t lsn, uint64_t unit)
{
	return (lsn + unit - 1) / unit * unit;
}

static uint64_t end_of_record(const struct reader *r, const struct record_header *h)
{
	bool switches = h->rmgr == RMGR_XLOG && (h->info & 0xf0) == XLOG_SWITCH;
	return round_up(r->lsn, switches ? r->segment_bytes : _Alignof(struct record_header));
}

/* Whether the record at `start` ends more than a page header before `lsn`. A record that cannot be
 * read proves nothing, because its segment may have been removed. */
static bool ends_before(const struct reader *like, uint64_t start, uint64_t lsn)
{
	struct err ignored = ERR_INIT;
	struct record_header h = { 0 };
	struct reader r = { .fs = like->fs,
		.segment_bytes = like->segment_bytes,
		.target = like->target,
		.ancestors = like->ancestors,
		.ancestor_count = like->ancestor_count,
		.fd = -1,
		.lsn = start,
		.err = &ignored };
	bool valid = start % _Alignof(struct record_header) == 0 && load_page(&r) &&
		     read_record(&r, &h) == RECORD_VALID;
	if (r.fd >= 0)
		close(r.fd);
	return valid && end_of_record(&r, &h) + sizeof(struct segment_header) < lsn;
}

/* Returns false at the end of the WAL. */
static bool next_record(struct reader *r, struct files_wal_scan *scan)
{
	struct record_header h = { 0 };
	enum outcome outcome;
	uint64_t start;
	r->lsn = scan->end;
	if (!load_page(r))
		return false;
	bool follows_cut_record = r->header.flags & OVERWRITES_RECORD;
	do {
		start = r->lsn;
		outcome = read_record(r, &h);
	} while (outcome == RECORD_OVERWRITTEN);
	/* The rest of the last page of a recycled segment can hold old records with good checksums.
	 * They point to an old predecessor. */
	if (outcome != RECORD_VALID || h.previous < scan->last_start || h.previous >= start)
		return false;
	/* A promotion fills the rest of its new segment with copies of a recent page. A record in
	 * such a copy points to a predecessor that ends too early. A real record does so only after
	 * one that a crash has cut off. */
	if (h.previous != scan->last_start && !follows_cut_record &&
		ends_before(r, h.previous, scan->end))
		return false;
	scan->end = end_of_record(r, &h);
	scan->last_start = start;
	return true;
}

/* The last record is on a later timeline only if it lies beyond the fork in that timeline's file.
 */
static uint32_t timeline_at(const struct reader *r, uint64_t end)
{
	for (unsigned i = 0; i < r->ancestor_count && r->ancestors[i].timeline < r->file_timeline;
		i++) {
		if (end <= r->ancestors[i].lsn)
			return (uint32_t)r->ancestors[i].timeline;
	}
	return r->file_timeline;
}

static enum err_code check_request(const struct files_wal_scan *scan, struct err *err)
{
	if (!is_power_of_two(scan->segment_bytes) || scan->segment_bytes < SEGMENT_BYTES_MIN ||
		scan->timeline == 0 || scan->end % _Alignof(struct record_header) != 0 ||
		scan->end > INT64_MAX)
		return err_set(err, ERR_INVAL, EINVAL,
			"WAL at LSN %" PRIX64 " of timeline %u, in segments of %u bytes", scan->end,
			scan->timeline, scan->segment_bytes);
	return ERR_OK;
}

enum err_code wal_scan(const struct fs *fs, struct files_wal_scan *scan, struct err *err)
{
	if (check_request(scan, err) != ERR_OK)
		return ERR_INVAL;
	AUTO(buf) rows = BUF_INIT(LIMIT_HISTORY * sizeof(struct history_row) + 1);
	struct reader r = { .fs = fs, .segment_bytes = scan->segment_bytes, .fd = -1, .err = err };
	r.rc = choose_target(&r, scan->timeline, &rows);
	uint64_t pause_at = scan->end + WAL_SCAN_SLICE_BYTES;
	scan->finished = false;
	while (r.rc == ERR_OK && !scan->finished && scan->end < pause_at) {
		scan->finished = !next_record(&r, scan);
		if (!scan->finished)
			scan->end_timeline = timeline_at(&r, scan->end);
	}
	if (r.fd >= 0)
		close(r.fd);
	return r.rc;
}

enum err_code wal_written_end(const struct fs *fs, const struct files_wal_scan *scan,
	struct files_wal_written *out, struct err *err)
{
	if (check_request(scan, err) != ERR_OK)
		return ERR_INVAL;
	struct files_wal_scan rest = *scan;
	struct reader r = { .fs = fs,
		.segment_bytes = scan->segment_bytes,
		.target = scan->timeline,
		.fd = -1,
		.err = err };
	/* The reader stops on the page where the record turns out to be incomplete. */
	(void)next_record(&r, &rest);
	uint64_t page = r.page_loaded ? r.lsn - r.lsn % r.page_bytes : 0;
	*out = (struct files_wal_written){ .lsn = page > rest.end ? page : rest.end,
		.record_end = r.record_end };
	if (r.fd >= 0)
		close(r.fd);
	return r.rc;
}

/* ---- the last WAL ---- */

/* Returns an open descriptor, or -1 if the file is not the segment that its name says: a recycled
 * one has a future name and an old LSN. *out_errno is set if the file cannot be read. */
static int open_written(int dir, const char *name, struct segment_header *out, int *out_errno)
{
	uint32_t high, low;
	if (sscanf(name + 8, "%8" SCNx32 "%8" SCNx32, &high, &low) != 2)
		return -1;
	int fd = openat(dir, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	ssize_t n = fd >= 0 ? pread(fd, out, sizeof(*out), 0) : -1;
	if (n < 0 && errno != ENOENT)
		*out_errno = errno;
	if (n == (ssize_t)sizeof(*out) && is_power_of_two(out->segment_bytes) &&
		out->segment_bytes >= SEGMENT_BYTES_MIN && is_power_of_two(out->page_bytes) &&
		out->page_bytes >= PAGE_BYTES_MIN && out->page_bytes <= PAGE_BYTES_MAX &&
		out->page.lsn == ((uint64_t)high << 32) + (uint64_t)low * out->segment_bytes)
		return fd;
	if (fd >= 0)
		close(fd);
	return -1;
}

/* pg_rewind may leave a segment of the timeline that it discards, without the history file. */
static bool is_discarded(int dir, const char *name, uint64_t own_timeline)
{
	char history[20];
	uint32_t timeline;
	snprintf(history, sizeof(history), "%.8s.history", name);
	return sscanf(name, "%8" SCNx32, &timeline) == 1 && timeline > 1 &&
	       timeline != own_timeline && faccessat(dir, history, F_OK, 0) < 0 && errno == ENOENT;
}

/* The LSN of the first record on the last page where one begins. If one record fills the segment,
 * that is the end of the segment. */
static uint64_t last_record_start(int fd, const struct segment_header *first)
{
	for (uint32_t offset = first->segment_bytes; offset > 0;) {
		struct page_header h;
		offset -= first->page_bytes;
		if (pread(fd, &h, sizeof(h), offset) != (ssize_t)sizeof(h) ||
			h.lsn != first->page.lsn + offset)
			continue;
		uint64_t skipped = offset == 0 ? sizeof(*first) : sizeof(h);
		if (h.flags & CONTINUES_RECORD)
			skipped += round_up(h.continued_bytes, _Alignof(struct record_header));
		if (skipped <= first->page_bytes)
			return h.lsn + skipped;
	}
	return first->page.lsn + first->segment_bytes;
}

enum err_code wal_find_last(
	const struct fs *fs, uint64_t own_timeline, struct files_wal_last *out, struct err *err)
{
	char path[LIMIT_PATH + 8], best[25] = "";
	struct segment_header header = { .system_id = 0 }, candidate;
	AUTO_FD best_fd = -1;
	int failure = 0;
	*out = (struct files_wal_last){ .timeline = 0 };
	snprintf(path, sizeof(path), "%s/pg_wal", fs->data_dir);
	DIR *dir = opendir(path);
	if (dir == NULL)
		return errno == ENOENT ? ERR_OK : err_set(err, ERR_SYS, errno, "open %s", path);
	for (struct dirent *e; (e = readdir(dir)) != NULL;) {
		if (strlen(e->d_name) != 24 || strspn(e->d_name, "0123456789ABCDEF") != 24 ||
			strcmp(e->d_name, best) <= 0 ||
			is_discarded(dirfd(dir), e->d_name, own_timeline))
			continue;
		int fd = open_written(dirfd(dir), e->d_name, &candidate, &failure);
		if (fd < 0)
			continue;
		fd_close(&best_fd);
		best_fd = fd;
		header = candidate;
		memcpy(best, e->d_name, sizeof(best));
	}
	closedir(dir);
	if (failure != 0)
		return err_set(err, ERR_SYS, failure, "read a segment in %s", path);
	struct files_wal_scan scan = { .segment_bytes = header.segment_bytes };
	if (best_fd < 0 || sscanf(best, "%8" SCNx32, &scan.timeline) != 1)
		return ERR_OK;
	scan.end = last_record_start(best_fd, &header);
	enum err_code rc = wal_scan(fs, &scan, err);
	if (rc == ERR_OK)
		*out = (struct files_wal_last){
			.system_id = header.system_id, .end = scan.end, .timeline = scan.timeline
		};
	return rc;
}
