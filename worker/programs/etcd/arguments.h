/* The command line of etcd, made of the section raft. pgregent-store process. */
#pragma once
#include "worker/programs/etcd/process.h"

struct etcd_args {
	struct buf text; /* the arguments, each with its zero */
	char *argv[64];	 /* [0] is the caller's */
};
MUST_USE enum err_code etcd_args_make(struct etcd_args *a, const struct raft_settings *s,
	const char *scope, enum etcd_begin begin, const char *members, bool after_35,
	struct err *err);
void etcd_args_done(struct etcd_args *a);
