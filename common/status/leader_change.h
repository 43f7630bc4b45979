/* Tells a failover from a switchover by the reason in a row of /history. No I/O. */
#pragma once

enum leader_change { CHANGE_OTHER, CHANGE_SWITCHOVER, CHANGE_FAILOVER };

/* What the new leader's agent has appended to PostgreSQL's own reason. Returns NULL if it has
 * appended nothing, as Patroni does. reason may be NULL. */
const char *leader_change_cause(const char *reason);
enum leader_change leader_change_kind(const char *reason);
