/* A change of a node's address. It takes three writes to the DCS: the registry gets the new address
 * with the old one in "former", the etcd member gets the new peer URL, and "former" is removed.
 * Any node can make the last two, so an interrupted change is completed. A voting member keeps its
 * data and its vote throughout; a learner is removed, and joins again. pgregent-store and
 * pgregent-setup. */
#pragma once
#include "worker/programs/etcd/managed/registry.h"

/* Gives the nodes of the registry the addresses {NAME: IP}; their ports stay. A name may also be
 * one of the linked site, which cannot say so itself if both sites have moved. No I/O. */
MUST_USE enum err_code moves_enter(json_t *registry, const json_t *addresses, struct err *err);
/* Makes the next write of an unfinished change. False: there is none. */
bool moves_step(struct node *n, struct entry *registry, const json_t *members);
