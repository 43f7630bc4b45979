/* The configuration for HAProxy. conf/haproxy.cfg explains the timeouts. Part of pgregentctl. */
#include <arpa/inet.h>
#include <string.h>

#include "common/core/str.h"
#include "ctl/generate/generate.h"

#define WRITES_PORT	5000
#define READS_PORT	5001
#define STATISTICS_PORT 7000

static bool is_ip_address(const char *host)
{
	struct in_addr addr;
	return strchr(host, ':') != NULL || inet_pton(AF_INET, host, &addr) == 1;
}

static void print_tls(const struct targets *t)
{
	printf("\t# Only the health checks use this TLS. Clients negotiate theirs with "
	       "PostgreSQL.\n"
	       "\tdefault-server check-ssl verify %s",
		t->check == CHECK_NOTHING ? "none" : "required");
	if (t->check == CHECK_SYSTEM_CAS)
		printf(" ca-file @system-ca");
	else if (t->check == CHECK_CA_FILE && t->ca_file != NULL)
		printf(" ca-file '%s'", t->ca_file);
	else if (t->check == CHECK_CA_FILE)
		printf(" ca-file /etc/haproxy/%s-ca.crt", t->file_stem);
	if (t->client_certificate)
		printf(" crt /etc/haproxy/%s-client.pem", t->file_stem);
	printf("%s\n", t->check == CHECK_CA_FILE ? "  # from pgregentctl generate ca" : "");
	if (t->server_name != NULL)
		printf("\t# For this name the members present a certificate whose authority never "
		       "changes.\n\tdefault-server check-sni %s verifyhost %s\n",
			t->server_name, t->server_name);
}

static void print_server(const struct targets *t, const struct target *m)
{
	printf("\tserver %s ", m->name);
	generate_print_address(m->host, m->port);
	if (!str_eq(m->api_host, m->host))
		printf(strchr(m->api_host, ':') != NULL ? " addr [%s]" : " addr %s", m->api_host);
	printf(" port %d", m->api_port);
	/* HAProxy compares only DNS names with a certificate. */
	if (t->check >= CHECK_SYSTEM_CAS && t->server_name == NULL && !is_ip_address(m->api_host))
		printf(" check-sni %s verifyhost %s", m->api_host, m->api_host);
	printf("\n");
}

static void print_proxy(const struct targets *t, const char *name, int port, const char *check)
{
	printf("\nlisten %s-%s\n\tbind :%d\n\tbalance leastconn\n\toption httpchk OPTIONS %s\n"
	       "\thttp-check expect status 200\n",
		t->file_stem, name, port, check);
	for (unsigned i = 0; i < t->count; i++)
		print_server(t, &t->rows[i]);
}

void generate_haproxy(const struct targets *t)
{
	printf("# Port %d leads to the primary, and port %d to the replicas.\n"
	       "global\n\tuser haproxy\n\tgroup haproxy\n\tmaxconn 1000\n\n"
	       "defaults\n\tmode tcp\n\ttimeout connect 4s\n\ttimeout client 24h\n"
	       "\ttimeout server 24h\n\toption clitcpka\n\toption srvtcpka\n"
	       "\t# After two failed checks, the sessions of a former primary are closed.\n"
	       "\tdefault-server check inter 1s fall 2 rise 1 on-marked-down shutdown-sessions "
	       "init-addr last,libc,none\n",
		WRITES_PORT, READS_PORT);
	if (t->check != CHECK_NO_TLS)
		print_tls(t);
	print_proxy(t, "writes", WRITES_PORT, "/primary");
	print_proxy(t, "reads", READS_PORT, "/replica");
	printf("\nlisten statistics\n\tmode http\n\tbind 127.0.0.1:%d\n\ttimeout client 10s\n"
	       "\ttimeout server 10s\n\tstats enable\n\tstats uri /\n\tstats refresh 5s\n",
		STATISTICS_PORT);
}
