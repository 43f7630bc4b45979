/* The stores that a configuration can name: one row for each, in the order in which Patroni looks
 * for their sections. Whoever lists stores takes them from here. Worker, files, api and pgregentctl
 * use it. */
#pragma once
#include "common/model/defaults.h"

/* FIRST and NEXT get the name of the section and the port of a --dcs-url without one; 0: that
 * option does not know the store. */
#define STORES(FIRST, NEXT)                                                                        \
	FIRST("consul", DEFAULT_CONSUL_PORT)                                                       \
	NEXT("etcd", DEFAULT_ETCD_PORT)                                                            \
	NEXT("etcd3", DEFAULT_ETCD_PORT)                                                           \
	NEXT("exhibitor", 8181)                                                                    \
	NEXT("kubernetes", 0)                                                                      \
	NEXT("raft", 2222)                                                                         \
	NEXT("zookeeper", 2181)

#define STORES_WORD(name, port)	     name
#define STORES_NEXT_WORD(name, port) ", " name
#define STORES_TEXT		     STORES(STORES_WORD, STORES_NEXT_WORD) /* "consul, etcd, ..." */

#define STORES_MISSING                                                                                \
	"Can not find suitable configuration of distributed configuration store: one of " STORES_TEXT \
	" is needed"

struct store_name {
	const char *name;
	int port;
};
extern const struct store_name store_names[];
extern const unsigned store_name_count;
