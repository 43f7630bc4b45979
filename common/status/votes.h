/* The nodes of the embedded etcd in a status document. No I/O. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

/* Sets dcs.nodes from the members' reports; it is absent if none has the list. leader may be NULL.
 */
void votes_collect(json_t *status, const json_t *leader);
/* Whether a majority of the voters responds without the leader's node. True without dcs.nodes. */
bool votes_outlast_leader(const json_t *status);
/* How many more voters may fail before the majority is lost. -1 without dcs.nodes. */
int votes_margin(const json_t *status);
