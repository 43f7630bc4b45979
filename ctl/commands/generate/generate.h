/* What the configurations of pgregentctl generate are made from. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

enum target_port { TARGET_POSTGRES, TARGET_POOLER_WRITE, TARGET_POOLER_READ, TARGET_PORTS };

/* Names and hosts come from the DCS. These have no character that a configuration must quote. */
struct target {
	char name[LIMIT_NAME + 16]; /* unique */
	char host[LIMIT_URL], api_host[LIMIT_URL];
	int ports[TARGET_PORTS]; /* at host; 0 = none */
	int api_port;
};

enum server_check {
	CHECK_NO_TLS,
	CHECK_NOTHING,	  /* --insecure, or ctl.insecure */
	CHECK_SYSTEM_CAS, /* the configuration names no authority */
	CHECK_CA_FILE,
};

struct targets {
	const char *scope;
	char file_stem[LIMIT_NAME]; /* the scope, for use in file names */
	struct target rows[LIMIT_MEMBERS];
	unsigned count;
	enum server_check check;
	const char *server_name;  /* what all certificates name; NULL = each its own host */
	const char *ca_file;	  /* --ca-file; NULL = the program's usual place */
	const char *bind_address; /* --bind; NULL = all of IPv4 */
	bool client_certificate;  /* restapi.verify_client is required */
};

void generate_prometheus(const struct targets *t);
void generate_alerts(void);
void generate_haproxy(const struct targets *t);
/* Prints HOST:PORT, with an IPv6 address in brackets. */
void generate_print_address(const char *host, int port);
