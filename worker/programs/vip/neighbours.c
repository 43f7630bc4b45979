/* Asks the subnet whether the virtual IP is in use, and tells it where the address now is: by ARP
 * (RFC 5227) for IPv4, and by neighbour discovery (RFC 4861) for IPv6. pgregent-vip. */
#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <net/ethernet.h>
#include <net/if_arp.h>
#include <netinet/icmp6.h>
#include <netinet/if_ether.h>
#include <netinet/ip6.h>
#include <netpacket/packet.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "common/core/buf.h"
#include "common/core/fd.h"
#include "common/core/ipc/vip_contract.h"
#include "common/core/wait.h"
#include "worker/programs/vip/vip_program.h"

/* A failover waits for the probes, and a machine of the same subnet answers within milliseconds. */
#define PROBES	 3
#define PROBE_MS 30

struct link {
	int fd; /* -1 = the link has no Ethernet addresses */
	unsigned char mac[ETH_ALEN];
	struct sockaddr_ll place;
};

/* A solicitation and an advertisement have the same layout. */
struct discovery {
	struct ip6_hdr ip;
	struct nd_neighbor_advert message;
	struct nd_opt_hdr option;
	unsigned char mac[ETH_ALEN];
};

static void link_done(struct link *l)
{
	fd_close(&l->fd);
}

/* A socket for sending has no protocol, and so receives nothing. */
static enum err_code link_open(
	struct link *l, const struct address *a, bool receives, struct err *err)
{
	struct ifreq hardware = { 0 }, flags = { 0 };
	l->place = (struct sockaddr_ll){ .sll_family = AF_PACKET,
		.sll_protocol = htons(a->family == AF_INET ? ETH_P_ARP : ETH_P_IPV6),
		.sll_ifindex = (int)a->link,
		.sll_halen = ETH_ALEN };
	memcpy(hardware.ifr_name, a->link_name, IF_NAMESIZE);
	memcpy(flags.ifr_name, a->link_name, IF_NAMESIZE);
	l->fd = socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (l->fd < 0 || ioctl(l->fd, SIOCGIFHWADDR, &hardware) < 0 ||
		ioctl(l->fd, SIOCGIFFLAGS, &flags) < 0 ||
		(receives && bind(l->fd, (struct sockaddr *)&l->place, sizeof(l->place)) < 0))
		return err_set(err, ERR_SYS, errno, "could not use the interface %s", a->link_name);
	memcpy(l->mac, hardware.ifr_hwaddr.sa_data, ETH_ALEN);
	if (hardware.ifr_hwaddr.sa_family != ARPHRD_ETHER || (flags.ifr_flags & IFF_NOARP) != 0)
		fd_close(&l->fd);
	return ERR_OK;
}

static bool send_frame(struct link *l, const void *frame, size_t len)
{
	return sendto(l->fd, frame, len, 0, (struct sockaddr *)&l->place, sizeof(l->place)) >= 0;
}

/* A probe has no sender address, so it changes no ARP cache. */
static bool send_arp(struct link *l, const struct address *a, bool announces)
{
	struct ether_arp arp = { .ea_hdr = { .ar_hrd = htons(ARPHRD_ETHER),
					 .ar_pro = htons(ETH_P_IP),
					 .ar_hln = ETH_ALEN,
					 .ar_pln = 4,
					 .ar_op = htons(ARPOP_REQUEST) } };
	memcpy(arp.arp_sha, l->mac, ETH_ALEN);
	memcpy(arp.arp_tpa, a->ip, 4);
	if (announces)
		memcpy(arp.arp_spa, a->ip, 4);
	memset(l->place.sll_addr, 0xff, ETH_ALEN);
	return send_frame(l, &arp, sizeof(arp));
}

/* It covers both addresses, the length and the protocol of the IPv6 header, and the message. */
static uint16_t checksum(const struct discovery *d, size_t len)
{
	const unsigned char *bytes = (const unsigned char *)d;
	uint32_t sum = (uint32_t)(len - sizeof(d->ip)) + IPPROTO_ICMPV6;
	for (size_t i = offsetof(struct ip6_hdr, ip6_src); i < len; i += 2)
		sum += (uint32_t)(bytes[i] << 8 | bytes[i + 1]);
	while (sum > 0xffff)
		sum = (sum & 0xffff) + (sum >> 16);
	return htons((uint16_t)~sum);
}

/* An advertisement goes to all nodes, and a solicitation to the address's own multicast group. */
static bool send_discovery(struct link *l, const struct address *a, bool announces)
{
	struct discovery d = { .option = { ND_OPT_TARGET_LINKADDR, 1 } };
	size_t len = announces ? sizeof(d) : offsetof(struct discovery, option);
	unsigned char *to = d.ip.ip6_dst.s6_addr;
	d.ip.ip6_flow = htonl(6u << 28);
	d.ip.ip6_plen = htons((uint16_t)(len - sizeof(d.ip)));
	d.ip.ip6_nxt = IPPROTO_ICMPV6;
	d.ip.ip6_hlim = 255;
	inet_pton(AF_INET6, announces ? "ff02::1" : "ff02::1:ff00:0", to);
	if (announces)
		memcpy(&d.ip.ip6_src, a->ip, 16);
	else
		memcpy(to + 13, a->ip + 13, 3);
	d.message.nd_na_type = announces ? ND_NEIGHBOR_ADVERT : ND_NEIGHBOR_SOLICIT;
	d.message.nd_na_flags_reserved = announces ? ND_NA_FLAG_OVERRIDE : 0;
	memcpy(&d.message.nd_na_target, a->ip, 16);
	memcpy(d.mac, l->mac, ETH_ALEN);
	d.message.nd_na_cksum = checksum(&d, len);
	memset(l->place.sll_addr, 0x33, 2);
	memcpy(l->place.sll_addr + 2, to + 12, 4);
	return send_frame(l, &d, len);
}

static enum err_code send_one(
	struct link *l, const struct address *a, bool announces, struct err *err)
{
	if (a->family == AF_INET ? send_arp(l, a, announces) : send_discovery(l, a, announces))
		return ERR_OK;
	return err_set(err, ERR_SYS, errno, "could not send on the interface %s", a->link_name);
}

/* Linux answers for an address on each of its interfaces in the subnet. */
static bool is_own_mac(const unsigned char *mac)
{
	struct ifaddrs *all;
	bool found = false;
	if (getifaddrs(&all) < 0)
		return false;
	for (const struct ifaddrs *i = all; i != NULL && !found; i = i->ifa_next)
		found = i->ifa_addr != NULL && i->ifa_addr->sa_family == AF_PACKET &&
			memcmp(((const struct sockaddr_ll *)(const void *)i->ifa_addr)->sll_addr,
				mac, ETH_ALEN) == 0;
	freeifaddrs(all);
	return found;
}

/* A switch may answer in the name of a machine, so the MAC address in the frame counts. */
bool neighbours_take_rival(int fd, const struct address *a, struct err *out_who)
{
	union {
		struct ether_arp arp;
		struct discovery six;
	} frame;
	struct sockaddr_ll from = { 0 };
	socklen_t from_len = sizeof(from);
	ssize_t len = recvfrom(fd, &frame, sizeof(frame), 0, (struct sockaddr *)&from, &from_len);
	bool claims = a->family == AF_INET
			      ? len >= (ssize_t)sizeof(frame.arp) &&
					memcmp(frame.arp.arp_spa, a->ip, 4) == 0
			      : len >= (ssize_t)offsetof(struct discovery, option) &&
					frame.six.ip.ip6_nxt == IPPROTO_ICMPV6 &&
					frame.six.message.nd_na_type == ND_NEIGHBOR_ADVERT &&
					memcmp(&frame.six.message.nd_na_target, a->ip, 16) == 0;
	if (!claims)
		return false;
	bool names_mac = len >= (ssize_t)sizeof(frame.six) &&
			 frame.six.option.nd_opt_type == ND_OPT_TARGET_LINKADDR;
	const unsigned char *mac = a->family == AF_INET ? frame.arp.arp_sha
				   : names_mac		? frame.six.mac
							: from.sll_addr;
	if (is_own_mac(mac))
		return false;
	err_set(out_who, ERR_CONFLICT, 0,
		"the machine with the MAC address %02x:%02x:%02x:%02x:%02x:%02x answers for %s on %s",
		mac[0], mac[1], mac[2], mac[3], mac[4], mac[5], a->text, a->link_name);
	return true;
}

enum err_code neighbours_check_link(const struct address *a, struct err *err)
{
	struct ifreq flags = { 0 };
	memcpy(flags.ifr_name, a->link_name, IF_NAMESIZE);
	AUTO_FD fd = socket(a->family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0 || ioctl(fd, SIOCGIFFLAGS, &flags) < 0)
		return err_set(err, ERR_SYS, errno, "could not use the interface %s", a->link_name);
	if ((flags.ifr_flags & IFF_RUNNING) == 0)
		return err_set(err, ERR_SYS, 0, "the interface %s %s", a->link_name,
			(flags.ifr_flags & IFF_UP) != 0 ? "has no carrier" : "is down");
	return ERR_OK;
}

enum err_code neighbours_probe(const struct address *a, struct err *err)
{
	AUTO(link) l = { .fd = -1 };
	enum err_code rc = link_open(&l, a, true, err);
	for (unsigned i = 0; rc == ERR_OK && l.fd >= 0 && i < PROBES; i++) {
		struct wait w = wait_begin(PROBE_MS, 0);
		rc = send_one(&l, a, false, err);
		while (rc == ERR_OK && wait_readable(&w, l.fd)) {
			if (neighbours_take_rival(l.fd, a, err))
				rc = err_wrap(err, VIP_IN_USE);
		}
	}
	return rc;
}

int neighbours_ask(const struct address *a)
{
	AUTO(link) l = { .fd = -1 };
	struct err ignored = ERR_INIT;
	if (link_open(&l, a, true, &ignored) != ERR_OK || l.fd < 0 ||
		send_one(&l, a, false, &ignored) != ERR_OK)
		return -1;
	int fd = l.fd;
	l.fd = -1;
	return fd;
}

enum err_code neighbours_announce(const struct address *a, struct err *err)
{
	AUTO(link) l = { .fd = -1 };
	enum err_code rc = link_open(&l, a, false, err);
	return rc == ERR_OK && l.fd >= 0 ? send_one(&l, a, true, err) : rc;
}
