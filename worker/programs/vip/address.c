/* Reads, adds and removes the virtual IP. The address always has a limited lifetime, so the kernel
 * removes it when nobody renews it. pgregent-vip. */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/rtnetlink.h>
#include <string.h>
#include <sys/socket.h>

#include "common/core/fd.h"
#include "common/core/ipc/vip_contract.h"
#include "worker/programs/vip/vip_program.h"

#define REPLY_BYTES 32768

struct request {
	struct nlmsghdr head;
	struct ifaddrmsg body;
	char attributes[96];
};

struct search {
	struct address *address;
	unsigned subnet_link, subnet_bits; /* of the longest prefix that contains the address */
	unsigned has_link;		   /* where the address is; 0 = nowhere */
	bool foreign;
};

static void add_attribute(struct request *r, unsigned short type, const void *value, size_t len)
{
	struct rtattr head = { .rta_len = (unsigned short)RTA_LENGTH(len), .rta_type = type };
	char *at = (char *)r + NLMSG_ALIGN(r->head.nlmsg_len);
	memcpy(at, &head, sizeof(head));
	memcpy(at + RTA_LENGTH(0), value, len);
	r->head.nlmsg_len = (uint32_t)(NLMSG_ALIGN(r->head.nlmsg_len) + RTA_SPACE(len));
}

static bool same_prefix(const unsigned char *a, const unsigned char *b, unsigned bits)
{
	return memcmp(a, b, bits / 8) == 0 &&
	       (bits % 8 == 0 || (a[bits / 8] ^ b[bits / 8]) >> (8 - bits % 8) == 0);
}

static void take_address(struct search *s, struct nlmsghdr *message)
{
	const struct address *a = s->address;
	struct ifaddrmsg *found = NLMSG_DATA(message);
	const unsigned char *ip = NULL;
	int left = (int)IFA_PAYLOAD(message);
	for (struct rtattr *at = IFA_RTA(found); RTA_OK(at, left); at = RTA_NEXT(at, left)) {
		/* On a point-to-point link IFA_ADDRESS is the other end. */
		if (RTA_PAYLOAD(at) == a->bytes &&
			(at->rta_type == IFA_LOCAL || (at->rta_type == IFA_ADDRESS && ip == NULL)))
			ip = RTA_DATA(at);
	}
	if (ip == NULL || found->ifa_family != a->family || found->ifa_prefixlen > 8 * a->bytes)
		return;
	if (memcmp(ip, a->ip, a->bytes) == 0) {
		s->has_link = found->ifa_index;
		/* An address from DHCP has a limited lifetime too, but is not deprecated. */
		s->foreign |= found->ifa_prefixlen != 8 * a->bytes ||
			      (found->ifa_flags & (IFA_F_PERMANENT | IFA_F_DEPRECATED)) !=
				      IFA_F_DEPRECATED;
	} else if (found->ifa_prefixlen > s->subnet_bits &&
		   same_prefix(ip, a->ip, found->ifa_prefixlen)) {
		s->subnet_link = found->ifa_index;
		s->subnet_bits = found->ifa_prefixlen;
	}
}

/* Returns an errno, or 0. The kernel answers within the call, and the worker replaces a process
 * that it keeps waiting. */
static int exchange(struct request *r, struct search *s)
{
	static _Alignas(struct nlmsghdr) char reply[REPLY_BYTES];
	AUTO_FD fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
	if (fd < 0 || send(fd, r, r->head.nlmsg_len, 0) < 0)
		return errno;
	for (;;) {
		ssize_t left = recv(fd, reply, sizeof(reply), 0);
		if (left <= 0)
			return left < 0 ? errno : EPROTO;
		for (struct nlmsghdr *m = (void *)reply; NLMSG_OK(m, left);
			m = NLMSG_NEXT(m, left)) {
			if (m->nlmsg_type == NLMSG_DONE)
				return 0;
			if (m->nlmsg_type == NLMSG_ERROR)
				return -((struct nlmsgerr *)NLMSG_DATA(m))->error;
			if (m->nlmsg_type == RTM_NEWADDR && s != NULL)
				take_address(s, m);
		}
	}
}

static struct request request_of(const struct address *a, uint16_t type, uint16_t flags)
{
	return (struct request){ .head = { .nlmsg_len = NLMSG_LENGTH(sizeof(struct ifaddrmsg)),
					 .nlmsg_type = type,
					 .nlmsg_flags = NLM_F_REQUEST | flags },
		.body.ifa_family = (unsigned char)a->family };
}

enum err_code address_find(
	struct address *a, const char *text, const char *interface, struct err *err)
{
	bool six = strchr(text, ':') != NULL;
	*a = (struct address){
		.family = six ? AF_INET6 : AF_INET, .bytes = six ? 16 : 4, .text = text
	};
	struct search s = { .address = a };
	struct request r = request_of(a, RTM_GETADDR, NLM_F_DUMP);
	if (inet_pton(a->family, text, a->ip) != 1)
		return err_set(err, ERR_INVAL, 0, "%s is not an IP address", text);
	int why = exchange(&r, &s);
	if (why != 0)
		return err_set(err, ERR_SYS, why, "could not list this machine's addresses");
	a->present = s.has_link != 0 && !s.foreign;
	a->link = s.has_link != 0	 ? s.has_link
		  : interface[0] != '\0' ? if_nametoindex(interface)
					 : s.subnet_link;
	bool exists = a->link != 0 && if_indextoname(a->link, a->link_name) != NULL;
	if (!exists && interface[0] != '\0')
		return err_set(err, ERR_NOTFOUND, 0,
			"vip.interface is %s, and this machine has no such interface", interface);
	if (!exists)
		return err_set(err, ERR_NOTFOUND, 0,
			"no interface of this machine is in the subnet of %s, and vip.interface is not set",
			text);
	if (s.foreign)
		return err_set(err, ERR_CONFLICT, 0,
			VIP_IN_USE ": something other than pgregent has configured %s on %s", text,
			a->link_name);
	return ERR_OK;
}

static struct request change_of(const struct address *a, uint16_t type, uint16_t flags)
{
	struct request r = request_of(a, type, NLM_F_ACK | flags);
	r.body.ifa_prefixlen = (unsigned char)(8 * a->bytes);
	r.body.ifa_index = a->link;
	add_attribute(&r, IFA_LOCAL, a->ip, a->bytes);
	add_attribute(&r, IFA_ADDRESS, a->ip, a->bytes);
	return r;
}

/* A preferred lifetime of 0 keeps this machine from using the address for its own connections.
 * neighbours_probe replaces the kernel's duplicate detection, which takes more than a second. */
enum err_code address_set(struct address *a, unsigned lifetime_s, struct err *err)
{
	struct request r = change_of(a, RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE);
	struct ifa_cacheinfo lifetimes = { .ifa_prefered = 0, .ifa_valid = lifetime_s };
	r.body.ifa_flags = a->family == AF_INET6 ? IFA_F_NODAD : 0;
	add_attribute(&r, IFA_CACHEINFO, &lifetimes, sizeof(lifetimes));
	int why = exchange(&r, NULL);
	if (why != 0)
		return err_set(err, ERR_SYS, why, "could not add %s to %s", a->text, a->link_name);
	a->present = true;
	return ERR_OK;
}

enum err_code address_remove(struct address *a, struct err *err)
{
	struct request r = change_of(a, RTM_DELADDR, 0);
	int why = exchange(&r, NULL);
	if (why != 0 && why != EADDRNOTAVAIL)
		return err_set(
			err, ERR_SYS, why, "could not remove %s from %s", a->text, a->link_name);
	a->present = false;
	return ERR_OK;
}
