/* The listening sockets: TCP or TLS by the settings, the same at the virtual IP, and the local Unix
 * socket. New ones are bound before old ones are closed, so that a failed change leaves what was.
 * Api process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/un.h>

#include "api/http_server.h"
#include "api/tls.h"
#include "common/core/loop.h"

struct api;

struct ports {
	struct api *api;
	struct listener *tcp, *local;
	struct listener *vip; /* NULL without a virtual IP, and while tcp has all addresses */
	char host[64];	      /* numeric, that tcp is bound to; "" = all */
	uint16_t port;
	uint64_t files_hash;
	char fingerprint[TLS_FINGERPRINT_TEXT]; /* of the certificate that tcp serves; "" = none */
	struct api_settings *bound; /* settings of tcp that matter here; owned, NULL = not bound */
	struct loop_timer retry;
	uint32_t lookups; /* counts look-ups of the listen name: only the last one counts */
	bool complained;
};

void ports_init(struct ports *p, struct api *api);
MUST_USE enum err_code ports_open_local(struct ports *p, const char *runtime_dir, struct err *err);
/* The settings have been read (again): bind what has changed. */
void ports_apply(struct ports *p);
void ports_done(struct ports *p);
