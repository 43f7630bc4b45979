/* See wake.h. pgregent-vip. */
#include "worker/programs/vip/wake.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#include "common/core/clock.h"
#include "common/core/ipc/bigtail.h"
#include "common/core/log.h"

/* The kernel holds about 300 packets for a neighbour whose MAC address it is still asking for. */
#define BATCH_CLIENTS  64
#define BATCH_PAUSE_MS 1
#define WINDOW	       1024

union place {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

static void put_word(uint8_t *at, unsigned value)
{
	at[0] = (uint8_t)(value >> 8);
	at[1] = (uint8_t)value;
}

static uint32_t sum_words(const uint8_t *bytes, size_t len)
{
	uint32_t sum = 0;
	for (size_t i = 0; i < len; i += 2)
		sum += (uint32_t)(bytes[i] << 8 | bytes[i + 1]);
	return sum;
}

/* Both sequence numbers are 0. The checksum also covers addresses, protocol and length. */
void wake_build_segment(const struct address *a, const struct vip_client *c, uint8_t flags,
	uint8_t out[static WAKE_SEGMENT_BYTES])
{
	memset(out, 0, WAKE_SEGMENT_BYTES);
	put_word(out, c->server_port);
	put_word(out + 2, c->port);
	out[12] = WAKE_SEGMENT_BYTES / 4 << 4;
	out[13] = flags;
	put_word(out + 14, WINDOW);
	uint32_t sum = sum_words(a->ip, a->bytes) + sum_words(c->ip, a->bytes) + IPPROTO_TCP +
		       WAKE_SEGMENT_BYTES + sum_words(out, WAKE_SEGMENT_BYTES);
	while (sum > 0xffff)
		sum = (sum & 0xffff) + (sum >> 16);
	put_word(out + 16, ~sum & 0xffff);
}

static socklen_t place_of(int family, const uint8_t *ip, union place *out)
{
	memset(out, 0, sizeof(*out));
	out->any.sa_family = (sa_family_t)family;
	if (family == AF_INET)
		memcpy(&out->v4.sin_addr, ip, 4);
	else
		memcpy(&out->v6.sin6_addr, ip, 16);
	return family == AF_INET ? sizeof(out->v4) : sizeof(out->v6);
}

/* Returns an errno, or 0. A firewall or NAT with Linux's connection tracking drops most bare ACKs,
 * because their numbers are outside of the window. It lets a SYN-ACK pass as a late duplicate. */
static int wake_client(int fd, const struct address *a, const struct vip_client *c)
{
	static const uint8_t flags[] = { WAKE_ACK, WAKE_SYN_ACK };
	uint8_t segment[WAKE_SEGMENT_BYTES];
	union place to;
	socklen_t to_len = place_of(a->family, c->ip, &to);
	int failure = 0;
	if (!vip_client_is_valid(c, a->family, a->ip))
		return EINVAL;
	for (unsigned i = 0; i < ARRAY_LEN(flags); i++) {
		wake_build_segment(a, c, flags[i], segment);
		if (sendto(fd, segment, sizeof(segment), 0, &to.any, to_len) < 0)
			failure = errno;
	}
	return failure;
}

/* Each batch has a new socket. Packets for a client that is gone would fill the buffer of a kept
 * one, and it would get a copy of each TCP packet to the address. */
static enum err_code send_batch(struct waker *w, const struct address *a, struct err *err)
{
	union place from;
	socklen_t from_len = place_of(a->family, a->ip, &from);
	AUTO_FD fd = socket(a->family, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_TCP);
	if (fd < 0 || bind(fd, &from.any, from_len) < 0)
		return err_set(err, ERR_SYS, errno, "could not open a raw socket");
	for (unsigned i = 0; i < BATCH_CLIENTS && w->sent_bytes < w->clients.len; i++) {
		struct vip_client c;
		memcpy(&c, w->clients.data + w->sent_bytes, sizeof(c));
		w->sent_bytes += sizeof(c);
		int failure = wake_client(fd, a, &c);
		w->failures += failure != 0;
		w->failure = failure != 0 ? failure : w->failure;
	}
	return ERR_OK;
}

void wake_done(struct waker *w)
{
	buf_done(&w->clients);
}

static void finish(struct waker *w, const struct err *err)
{
	if (err->code != ERR_OK)
		log_warning("could not wake the clients of the virtual IP: %s", err->text);
	else if (w->failures > 0)
		log_warning("could not wake some clients of the virtual IP: %s connections=%u",
			strerror(w->failure), w->failures);
	wake_done(w);
}

/* The announcement goes first, or the clients would respond to the machine that is gone. */
static void on_batch(struct loop *l, void *arg)
{
	struct waker *w = arg;
	struct address a;
	struct err err = ERR_INIT;
	if (address_find(&a, w->order.address, w->order.interface, &err) == ERR_OK && a.present &&
		(w->sent_bytes > 0 || neighbours_announce(&a, &err) == ERR_OK) &&
		send_batch(w, &a, &err) == ERR_OK && w->sent_bytes < w->clients.len)
		loop_timer_set(l, &w->timer, clock_boot_ms() + BATCH_PAUSE_MS, on_batch, w);
	else
		finish(w, &err);
}

void wake_begin(struct waker *w, struct loop *l, const struct msg_vip *order, int list_fd)
{
	struct err err = ERR_INIT;
	loop_timer_stop(l, &w->timer);
	wake_done(w);
	*w = (struct waker){ .order = *order,
		.clients = BUF_INIT(LIMIT_VIP_CLIENTS * sizeof(struct vip_client)) };
	if (bigtail_read(list_fd, &w->clients, &err) == ERR_OK &&
		w->clients.len % sizeof(struct vip_client) != 0)
		err_set(&err, ERR_PROTO, 0, "the worker's list ends within an entry");
	if (err.code == ERR_OK)
		on_batch(l, w);
	else
		finish(w, &err);
}
