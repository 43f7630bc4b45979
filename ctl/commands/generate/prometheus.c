/* The configuration and the alerting rules for Prometheus. conf/prometheus/prometheus.yml explains
 * the intervals. Part of pgregentctl. */
#include <stdlib.h>

#include "common/core/embed.h"
#include "ctl/commands/generate/generate.h"
#include "ctl/terminal/fail.h"

EMBED(file_alerts, "conf/prometheus/alerts.yml");

void generate_alerts(void)
{
	fwrite(file_alerts, 1, (size_t)(file_alerts_end - file_alerts), stdout);
}

/* YAML reads a string of JSON as it is. */
static void print_quoted(const char *text)
{
	json_auto_t *value = json_string(text);
	AUTO_FREE char *quoted = json_dumps(value, JSON_ENCODE_ANY);
	if (quoted == NULL)
		fail("The cluster's name or --ca-file is not UTF-8: %s", text);
	fputs(quoted, stdout);
}

static void print_tls(const struct targets *t)
{
	char own[LIMIT_NAME + 16];
	printf("    scheme: https\n");
	if (t->check == CHECK_SYSTEM_CAS && !t->client_certificate)
		return;
	printf("    tls_config:\n");
	if (t->check == CHECK_NOTHING)
		printf("      insecure_skip_verify: true\n");
	if (t->check == CHECK_CA_FILE) {
		put_format(own, sizeof(own), "%s-ca.crt", t->file_stem);
		printf("      ca_file: ");
		print_quoted(t->ca_file != NULL ? t->ca_file : own);
		printf("  # from pgregentctl generate ca\n");
	}
	if (t->server_name != NULL)
		printf("      # For this name the members present a certificate whose authority never changes.\n      server_name: %s\n",
			t->server_name);
	if (t->client_certificate)
		printf("      cert_file: \"%s-client.crt\"\n      key_file: \"%s-client.key\"\n",
			t->file_stem, t->file_stem);
}

void generate_prometheus(const struct targets *t)
{
	printf("global:\n  scrape_interval: 10s\n  scrape_timeout: 5s\n  evaluation_interval: "
	       "10s\n\n"
	       "rule_files: [pgregent-alerts.yml]  # from pgregentctl generate alerts\n\n"
	       "# alerting:\n#   alertmanagers:\n"
	       "#     - static_configs: [{targets: [\"alertmanager:9093\"]}]\n\n"
	       "scrape_configs:\n"
	       "  # The alerts need the label job=\"pgregent\", and each cluster needs its own "
	       "job.\n"
	       "  - job_name: pgregent-%s\n    honor_labels: true\n",
		t->file_stem);
	if (t->check != CHECK_NO_TLS)
		print_tls(t);
	printf("    static_configs:\n      - labels: {job: pgregent, scope: ");
	print_quoted(t->scope);
	printf("}\n        targets:\n");
	for (const struct target *m = t->rows; m < t->rows + t->count; m++) {
		printf("          - \"");
		generate_print_address(m->api_host, m->api_port);
		printf("\"  # %s\n", m->name);
	}
}
