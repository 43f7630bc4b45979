/* Completes the section raft of a node that pgregent init or join has set up. */
#pragma once
#include <jansson.h>

/* With raft.managed: takes partner_addrs and voters from the file that pgregent-store keeps, and
 * converts certificate_lifetime to seconds. Without that file the configuration's values stay. */
void managed_fill_raft(json_t *tree);
