/* What init and join find out about this machine, and what they refuse. pgregent-setup. */
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/model/managed.h"
#include "common/config/validate/program.h"
#include "common/core/str.h"
#include "common/config/load/dynamic.h"
#include "common/model/commit_module.h"
#include "worker/programs/etcd/known_bugs.h"
#include "worker/programs/setup/setup.h"

#define MAJOR_MIN 10
#define MAJOR_MAX 19

const char *address_text(const char *host, int port)
{
	static char text[64];
	snprintf(text, sizeof(text), strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, port);
	return text;
}

enum err_code machine_user(struct setup *s, struct err *err)
{
	const char *name = s->o.user != NULL ? s->o.user : "postgres";
	const struct passwd *p = root_has_started_us() ? getpwnam(name) : getpwuid(geteuid());
	if (p == NULL || p->pw_uid == 0)
		return err_set(err, ERR_NOTFOUND, 0,
			"the agent needs a user other than root, and there is no such user %s: install PostgreSQL (Debian: postgresql-common; RPM: its -server package), or name one with --user",
			name);
	if (!root_has_started_us() && s->o.user != NULL && !str_eq(name, p->pw_name))
		return err_set(
			err, ERR_DENIED, 0, "--user %s: only root can choose the user", name);
	struct agent_user user = { .uid = p->pw_uid, .gid = p->pw_gid };
	snprintf(user.name, sizeof(user.name), "%s", p->pw_name);
	return node_user_take(s, &user, err);
}

/* ---- paths ---- */

static enum err_code absolute(
	const char *path, const char *below, char out[static LIMIT_PATH], struct err *err)
{
	char cwd[PATH_MAX] = "";
	int len = (int)strlen(path);
	while (len > 1 && path[len - 1] == '/')
		len--;
	if (path[0] != '/' && getcwd(cwd, sizeof(cwd)) == NULL)
		return err_set(err, ERR_SYS, errno, "could not resolve %s", path);
	if (!str_format(out, LIMIT_PATH, "%s%s%.*s%s", cwd, cwd[0] != '\0' ? "/" : "", len, path,
		    below))
		return err_set(err, ERR_LIMIT, 0, "the path %.200s is too long", path);
	return ERR_OK;
}

enum err_code machine_paths(struct setup *s, struct err *err)
{
	const struct options *o = &s->o;
	bool creates = str_eq(o->command, "init") || str_eq(o->command, "join");
	bool witness =
		creates ? o->witness
			: access(AGENT_CONFIG, F_OK) != 0 && access(WITNESS_CONFIG, F_OK) == 0;
	const char *usual = witness ? WITNESS_CONFIG : AGENT_CONFIG;
	enum err_code rc = o->dir != NULL
				   ? absolute(o->dir, "/pgregent.yml", s->config, err)
				   : absolute(o->config ? o->config : usual, "", s->config, err);
	if (rc != ERR_OK)
		return rc;
	const char *file = strrchr(s->config, '/') + 1, *dot = strrchr(file, '.');
	snprintf(s->instance, sizeof(s->instance), "%.*s",
		(int)(dot != NULL && dot > file ? (size_t)(dot - file) : strlen(file)), file);
	snprintf(s->state_dir, sizeof(s->state_dir), "/var/lib/pgregent/%s", s->instance);
	if (o->dir != NULL)
		rc = absolute(o->dir, "/state", s->state_dir, err);
	const char *sockets =
		access("/var/run/postgresql", F_OK) == 0 ? "/var/run/postgresql" : "/tmp";
	if (o->socket_dir != NULL || (o->dir != NULL && !o->adopt))
		sockets = o->socket_dir != NULL ? o->socket_dir : o->dir;
	return rc == ERR_OK ? absolute(sockets, "", s->socket_dir, err) : rc;
}

/* ---- name and address ---- */

static bool host_of(const struct sockaddr *sa, char out[static 46])
{
	socklen_t len =
		sa->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
	return getnameinfo(sa, len, out, 46, NULL, 0, NI_NUMERICHOST) == 0;
}

/* Connecting a datagram socket chooses a route, and sends nothing. */
static enum err_code address_towards(struct setup *s, const char *peer, struct err *err)
{
	struct addrinfo want = { .ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM },
			*to = NULL;
	struct sockaddr_storage own = { 0 };
	socklen_t len = sizeof(own);
	if (getaddrinfo(peer, "9", &want, &to) != 0)
		return err_set(err, ERR_INVAL, 0, "%s is not an IP address", peer);
	AUTO_FD fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool found = fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
		     getsockname(fd, (struct sockaddr *)&own, &len) == 0 &&
		     host_of((struct sockaddr *)&own, s->host);
	int why = errno;
	freeaddrinfo(to);
	return found ? ERR_OK : err_set(err, ERR_SYS, why, "could not find a route to %s", peer);
}

static unsigned list_addresses(
	const struct ifaddrs *all, int family, char out_last[static 46], struct buf *out)
{
	unsigned count = 0;
	for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
		char host[46];
		if (i->ifa_addr == NULL || i->ifa_addr->sa_family != family ||
			(i->ifa_flags & (IFF_UP | IFF_LOOPBACK)) != IFF_UP ||
			!host_of(i->ifa_addr, host) || str_starts(host, "169.254.") ||
			str_starts(host, "fe80:"))
			continue;
		buf_addf(out, "%s%s (%s)", count++ > 0 ? ", " : "", host, i->ifa_name);
		memcpy(out_last, host, sizeof(host));
	}
	return count;
}

static enum err_code only_address(struct setup *s, struct err *err)
{
	AUTO(buf) list = BUF_INIT(300);
	struct ifaddrs *all;
	if (getifaddrs(&all) < 0)
		return err_set(err, ERR_SYS, errno, "could not list the network interfaces");
	unsigned count = list_addresses(all, AF_INET, s->host, &list);
	if (count == 0)
		count = list_addresses(all, AF_INET6, s->host, &list);
	freeifaddrs(all);
	if (count == 0)
		return err_set(err, ERR_NOTFOUND, 0,
			"this machine has no network address: for a cluster on this machine alone, give --address 127.0.0.1");
	if (count > 1)
		return err_set(err, ERR_INVAL, 0,
			"this machine has several addresses: choose the one that the other nodes reach with --address: %s",
			buf_str(&list));
	return ERR_OK;
}

bool address_normalize(const char *text, char out[static 46])
{
	unsigned char ip[16];
	int family = strchr(text, ':') != NULL ? AF_INET6 : AF_INET;
	return inet_pton(family, text, ip) == 1 && inet_ntop(family, ip, out, 46) != NULL &&
	       !str_eq(out, "0.0.0.0") && !str_eq(out, "::");
}

bool address_is_localhost(const char *host)
{
	return str_eq(host, "127.0.0.1") || str_eq(host, "::1");
}

static enum err_code given_address(struct setup *s, struct err *err)
{
	if (!address_normalize(s->o.address, s->host))
		return err_set(err, ERR_INVAL, 0,
			"--address %s: one IPv4 or IPv6 address of this machine is needed",
			s->o.address);
	return ERR_OK;
}

enum err_code machine_identity(struct setup *s, const char *peer, struct err *err)
{
	char host_name[HOST_NAME_MAX + 1] = "";
	(void)gethostname(host_name, HOST_NAME_MAX);
	host_name[strcspn(host_name, ".")] = '\0';
	const char *name = s->o.name != NULL ? s->o.name : host_name;
	if (!registry_name_ok(name))
		return err_set(err, ERR_INVAL, 0,
			"the node's name \"%s\" is not allowed: give --name with up to 63 letters, digits, \".\", \"_\" and \"-\"",
			name);
	snprintf(s->name, sizeof(s->name), "%s", name);
	enum err_code rc = s->o.address != NULL ? given_address(s, err)
			   : peer != NULL	? address_towards(s, peer, err)
						: only_address(s, err);
	bool loopback = str_starts(s->host, "127.") || str_eq(s->host, "::1");
	snprintf(s->listen, sizeof(s->listen), "%s%s", loopback ? "" : "127.0.0.1,",
		address_text(s->host, s->o.port));
	return rc;
}

json_t *machine_entry(const struct setup *s)
{
	json_t *node = json_pack(
		"{s:s,s:s}", "raft", address_text(s->host, s->o.raft_port), "host", s->host);
	if (!s->o.witness) {
		json_object_set_new(node, "postgres", json_integer(s->o.port));
		json_object_set_new(node, "rest", json_integer(s->o.rest_port));
	}
	return node;
}

/* ---- ports ---- */

static enum err_code port_refused(const struct setup *s, int port, struct err *err)
{
	if (errno == EADDRNOTAVAIL)
		return err_set(err, ERR_INVAL, 0, "%s is not an address of this machine", s->host);
	if (errno != EADDRINUSE)
		return err_set(
			err, ERR_SYS, errno, "could not listen on %s port %d", s->host, port);
	if (port == s->o.port && !s->o.witness && debian_cluster_explains_port(s, err))
		return err->code;
	if (port == s->o.port && !s->o.witness)
		return err_set(err, ERR_CONFLICT, 0,
			"port %d is in use: stop that server (Debian lists its own with pg_lsclusters)%s, or choose another --port",
			port, s->first ? ", take it over with --adopt" : "");
	return err_set(err, ERR_CONFLICT, 0, "port %d is in use: choose another %s", port,
		port == s->o.rest_port ? "--rest-port" : "--raft-port");
}

int machine_listen(const char *host, int port)
{
	AUTO_ROOT root = root_for(ROOT_PROBES_NETWORK);
	return wire_listen(host, port);
}

/* The sockets stay open: the cluster connects to them, and a second command finds them taken. */
enum err_code machine_hold_ports(struct setup *s, struct err *err)
{
	int ports[WIRE_PORTS_MAX];
	json_auto_t *node = machine_entry(s);
	unsigned count = wire_ports(node, ports);
	bool will_be_free = s->unused.cluster_major != 0;
	for (unsigned i = 0; i < count; i++) {
		if (s->o.adopt && ports[i] == s->o.port)
			continue;
		if (will_be_free && ports[i] == s->o.port && address_is_localhost(s->host))
			continue;
		if ((s->held[i] = machine_listen(s->host, ports[i])) < 0)
			return port_refused(s, ports[i], err);
	}
	if (s->o.adopt || s->o.witness || will_be_free || !str_starts(s->listen, "127.0.0.1,"))
		return ERR_OK;
	AUTO_FD local = machine_listen("127.0.0.1", s->o.port);
	return local < 0 && errno == EADDRINUSE ? port_refused(s, s->o.port, err) : ERR_OK;
}

void machine_release_ports(struct setup *s)
{
	for (unsigned i = 0; i < WIRE_PORTS_MAX; i++)
		fd_close(&s->held[i]);
}

/* ---- programs ---- */

enum err_code machine_etcd(struct setup *s, struct err *err)
{
	struct etcd *e = &s->node.etcd;
	enum err_code rc = etcd_find(e, err);
	if (rc == ERR_NOTFOUND)
		return err_set(err, rc, 0,
			"the program etcd is not installed (Debian: apt-get install etcd-server; Enterprise Linux 9: dnf --enablerepo=pgdg-rhel9-extras install etcd)");
	if (rc == ERR_OK && etcd_version_is_unsafe(e->version))
		return err_set(err, ERR_STATE, 0,
			"etcd %s can lose data in a crash: install 3.5.6 or later as %s",
			e->version, e->program);
	return rc;
}

static bool has_postgres(struct setup *s, int wanted)
{
	char path[LIMIT_PATH], major[16];
	if (!program_find(s->bin_dir, "initdb", path, sizeof(path)))
		return false;
	enum err_code rc = program_version(
		s->bin_dir, "postgres", PROGRAM_REQUIRED_MS, major, sizeof(major), NULL);
	if (rc != ERR_OK)
		return false;
	s->major = program_version_number(major) / 10000;
	return wanted != 0 ? s->major == wanted : s->major >= MAJOR_MIN;
}

static bool search_postgres(struct setup *s, int wanted)
{
	static const char *const places[] = { "/usr/lib/postgresql/%d/bin", "/usr/pgsql-%d/bin" };
	for (int major = MAJOR_MAX; major >= MAJOR_MIN; major--) {
		for (unsigned i = 0; i < ARRAY_LEN(places); i++) {
			snprintf(s->bin_dir, sizeof(s->bin_dir), places[i], major);
			if (has_postgres(s, wanted))
				return true;
		}
	}
	if (!program_find(NULL, "postgres", s->bin_dir, sizeof(s->bin_dir)) || s->bin_dir[0] != '/')
		return false;
	*strrchr(s->bin_dir, '/') = '\0';
	return has_postgres(s, wanted);
}

static enum err_code check_empty(const struct setup *s, const char *dir, struct err *err)
{
	DIR *d = opendir(dir);
	/* node_files_check refuses a directory that the user cannot use, and says more about it. */
	if (d == NULL)
		return errno == ENOENT || errno == EACCES
			       ? ERR_OK
			       : err_set(err, ERR_SYS, errno, "could not read %s", dir);
	unsigned entries = 0;
	while (readdir(d) != NULL)
		entries++;
	closedir(d);
	if (entries <= 2)
		return ERR_OK;
	if (dir == s->wal_dir)
		return err_set(err, ERR_CONFLICT, 0,
			"--wal-dir %s is not empty: name a new directory, below a mount point",
			dir);
	return err_set(err, ERR_CONFLICT, 0,
		"the data directory %s is not empty: move it away, or choose another --data-dir%s",
		s->data_dir, s->first ? "; --adopt takes over a server that runs" : "");
}

static bool is_within(const char *path, const char *dir)
{
	return str_starts(path, dir) && strchr("/", path[strlen(dir)]) != NULL;
}

static enum err_code choose_wal_dir(struct setup *s, struct err *err)
{
	if (absolute(s->o.wal_dir, "", s->wal_dir, err) != ERR_OK)
		return err->code;
	if (is_within(s->wal_dir, s->data_dir) || is_within(s->data_dir, s->wal_dir))
		return err_set(err, ERR_INVAL, 0,
			"--wal-dir %s: a directory outside of the data directory %s is needed",
			s->wal_dir, s->data_dir);
	return check_empty(s, s->wal_dir, err);
}

enum err_code machine_postgres(struct setup *s, int major, struct err *err)
{
	char which[24] = "10 or later";
	if (major != 0)
		snprintf(which, sizeof(which), "%d", major);
	if (s->o.bin_dir != NULL && absolute(s->o.bin_dir, "", s->bin_dir, err) != ERR_OK)
		return err->code;
	if (s->o.bin_dir != NULL ? !has_postgres(s, major) : !search_postgres(s, major))
		return err_set(err, ERR_NOTFOUND, 0,
			"the cluster needs PostgreSQL %s, which is not %s: install it, or name its programs with --bin-dir",
			which, s->o.bin_dir != NULL ? "in --bin-dir" : "installed");
	if (s->o.adopt)
		return ERR_OK;
	enum err_code rc = ERR_OK;
	snprintf(s->data_dir, sizeof(s->data_dir), "%s/%d/%s", layout_data_home(s->bin_dir),
		s->major, s->instance);
	if (s->o.data_dir != NULL)
		rc = absolute(s->o.data_dir, "", s->data_dir, err);
	else if (s->o.dir != NULL)
		rc = absolute(s->o.dir, "/data", s->data_dir, err);
	if (rc == ERR_OK && s->o.wal_dir != NULL)
		rc = choose_wal_dir(s, err);
	return rc == ERR_OK ? check_empty(s, s->data_dir, err) : rc;
}

/* Where Debian, a build from source and Enterprise Linux keep the server's modules. */
bool machine_has_commit_module(const struct setup *s)
{
	return s->major >= COMMIT_MODULE_MAJOR_MIN && software_has_library(s, COMMIT_MODULE);
}

enum err_code machine_check_commit_module(
	const struct setup *s, const json_t *facts, struct err *err)
{
	if (!dynamic_bool(facts, COMMIT_MODULE_SETTING, false) || machine_has_commit_module(s))
		return ERR_OK;
	return err_set(err, ERR_NOTFOUND, 0,
		"the cluster has " COMMIT_MODULE_SETTING
		" on, and PostgreSQL %d of this machine lacks the module " COMMIT_MODULE
		": install it (Debian: postgresql-%d-pgregent)",
		s->major, s->major);
}
