/* See arguments.h. pgregent-store process. */
#include "worker/programs/etcd/arguments.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/str.h"

static void add(struct buf *b, const char *fmt, ...) PRINTF(2, 3);
static void add(struct buf *b, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	buf_addv(b, fmt, ap);
	va_end(ap);
	buf_add(b, "", 1);
}

void etcd_all_members(const struct raft_settings *s, struct buf *out)
{
	buf_addf(out, "%s=https://%s", s->self.text, s->self.text);
	for (unsigned i = 0; i < s->partner_count; i++)
		buf_addf(out, ",%s=https://%s", s->partners[i].text, s->partners[i].text);
}

/* etcd listens at addresses only. The name of this machine is often 127.0.1.1 to itself, where no
 * partner comes: a name means all addresses. */
const char *etcd_listen_host(const struct raft_settings *s, int *out_port)
{
	unsigned char ip[16];
	const struct raft_place *p = s->bind.text[0] != '\0' ? &s->bind : &s->self;
	*out_port = p->port;
	if (str_eq(p->host, "localhost"))
		return "127.0.0.1";
	return inet_pton(AF_INET6, p->host, ip) == 1 || inet_pton(AF_INET, p->host, ip) == 1
		       ? p->host
		       : "0.0.0.0";
}

static void add_listen(struct buf *b, const struct raft_settings *s)
{
	int port;
	const char *host = etcd_listen_host(s, &port);
	const char *form = strchr(host, ':') != NULL ? "https://[%s]:%d" : "https://%s:%d";
	char url[LIMIT_URL];
	if (!str_format(url, sizeof(url), form, host, port))
		url[0] = '\0';
	add(b, "--listen-peer-urls=%s", url);
	if (!str_format(url, sizeof(url), form, host, port + RAFT_CLIENT_PORT))
		url[0] = '\0';
	add(b, "--listen-client-urls=%s", url);
}

static void add_tls(struct buf *b, const struct raft_settings *s, bool after_35)
{
	static const char *const sides[] = { "", "peer-" };
	for (unsigned i = 0; i < ARRAY_LEN(sides); i++) {
		add(b, "--%scert-file=%s/node.crt", sides[i], s->dir);
		add(b, "--%skey-file=%s/node.key", sides[i], s->dir);
		add(b, "--%strusted-ca-file=%s/ca.crt", sides[i], s->dir);
		add(b, "--%sclient-cert-auth=true", sides[i]);
	}
	/* A node may come from another of its addresses than self_addr. Who it is its certificate
	 * says. */
	add(b, "--%speer-skip-client-san-verification=true", after_35 ? "" : "experimental-");
}

enum err_code etcd_args_make(struct etcd_args *a, const struct raft_settings *s, const char *scope,
	enum etcd_begin begin, const char *members, bool after_35, struct err *err)
{
	char client[LIMIT_URL];
	a->text = (struct buf)BUF_INIT(65536);
	struct buf *b = &a->text;
	raft_client_url(&s->self, client);
	add(b, "--name=%s", s->self.text);
	add(b, "--data-dir=%s/data", s->dir);
	add_listen(b, s);
	add(b, "--initial-advertise-peer-urls=https://%s", s->self.text);
	add(b, "--advertise-client-urls=%s", client);
	add(b, "--initial-cluster=%s", members);
	add(b, "--initial-cluster-token=" RAFT_TOKEN "%s", scope);
	add(b, "--initial-cluster-state=%s", begin == ETCD_JOINS ? "existing" : "new");
	if (begin == ETCD_ALONE)
		add(b, "--force-new-cluster=true");
	add_tls(b, s, after_35);
	/* It shares its disk with PostgreSQL: a write that waits for a second must not cost the
	 * leader of the store its office. */
	/* A single node waits for this time at each start. A managed one gets partners while it
	 * runs. */
	bool single = s->managed ? s->quick_election : s->partner_count == 0;
	add(b, "--heartbeat-interval=%d", single ? 100 : 300);
	add(b, "--election-timeout=%d", single ? 500 : 1500);
	add(b, "--pre-vote=true");
	add(b, "--snapshot-count=%d", begin == ETCD_SNAPSHOTS ? 1 : 10000);
	/* Each commit of etcd's database rewrites several pages. A write is durable before that, in
	 * the Raft log. */
	add(b, "--backend-batch-interval=5s");
	add(b, "--auto-compaction-mode=periodic");
	add(b, "--auto-compaction-retention=30m");
	add(b, "--logger=zap");
	add(b, "--log-outputs=stderr");
	add(b, "--log-level=warn");
	if (b->failed)
		return err_set(err, ERR_NOMEM, 0, "arguments of etcd");
	unsigned n = 1;
	for (char *p = b->data; p < b->data + b->len && n < ARRAY_LEN(a->argv) - 1;
		p += strlen(p) + 1)
		a->argv[n++] = p;
	a->argv[n] = NULL;
	return ERR_OK;
}

void etcd_args_done(struct etcd_args *a)
{
	buf_done(&a->text);
}
