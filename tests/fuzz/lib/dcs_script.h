/* Runs a real DCS backend against a server whose responses come from the input. The cluster is
 * /service/s and this member is n1. Each line of the input is one of:
 *
 *   submit OPERATION        an operation of common/dcs/call.c, by name
 *   wait MILLISECONDS       timers fire, and requests pass their deadlines
 *   STATUS REQUEST FIELDS   a response; status 0 is a broken connection
 *   stream REQUEST FIELDS   one line of a watch stream
 *
 * The oldest open request whose method and URL contain REQUEST receives the response. Each of the
 * FIELDS begins with a tab: any number of headers, then the body. */
#pragma once
#include "tests/fuzz/lib/fuzz.h"

/* section: the backend's section of the configuration, as JSON. */
void dcs_script_run(const char *backend, const char *section, const char *script);
