/* Defaults that code needs which cannot use the table of settings (common/config/schema.c), such as
 * the DCS backends and the HA rules. The table refers to them. Any other default is only in its
 * row.
 */
#pragma once

/* A numeric default as a string literal. Numbers below must therefore be plain literals. */
#define DEFAULT_AS_TEXT(number)	 DEFAULT_AS_TEXT_(number)
#define DEFAULT_AS_TEXT_(number) #number

/* Dynamic configuration. */
#define DEFAULT_TTL_S		     30
#define DEFAULT_LOOP_WAIT_S	     10
#define DEFAULT_RETRY_TIMEOUT_S	     10
#define DEFAULT_OUTAGE_TIMEOUT_MIN_S 20 /* the default is ttl, if that is longer */
#define DEFAULT_SERVICE_CHECK_MAX_S  15
#define SLOT_WAL_BUDGET_MIN_MB	     128 /* a replica that keeps up retains some WAL, too */
#define DEFAULT_STANDBY_CLUSTER_PORT 5432
/* last_leader_timeout after a planned stop. A large server, or a volume that moves to another
 * node, can take several minutes. */
#define DEFAULT_STOPPED_LEADER_TIMEOUT_MS 600000

/* Parameters of PostgreSQL that all members share. */
#define DEFAULT_MAX_CONNECTIONS		  100
#define DEFAULT_MAX_LOCKS_PER_TRANSACTION 64
#define DEFAULT_MAX_PREPARED_TRANSACTIONS 0
#define DEFAULT_MAX_REPLICATION_SLOTS	  10
#define DEFAULT_MAX_WAL_SENDERS		  10
#define DEFAULT_MAX_WORKER_PROCESSES	  8
#define DEFAULT_HOT_STANDBY		  "on"
#define DEFAULT_TRACK_COMMIT_TIMESTAMP	  "off"
#define DEFAULT_WAL_LOG_HINTS		  "on"
#define DEFAULT_WAL_KEEP_SIZE		  "128MB"
#define DEFAULT_WAL_KEEP_SEGMENTS	  8

/* The member. */
#define DEFAULT_NAMESPACE	    "service"
#define DEFAULT_LOG_TYPE	    "plain"
#define DEFAULT_LOG_LEVEL	    "INFO"
#define DEFAULT_LOG_TRACEBACK_LEVEL "ERROR"
#define DEFAULT_LOG_FORMAT	    "%(asctime)s %(levelname)s: %(message)s"
#define DEFAULT_REQUEST_QUEUE_SIZE  128
#define DEFAULT_DATABASE	    "postgres"
#define DEFAULT_TAG_PRIORITY	    1

/* DCS backends. */
#define DEFAULT_CONSUL_HOST			"127.0.0.1"
#define DEFAULT_CONSUL_PORT			8500
#define DEFAULT_CONSUL_SCHEME			"http"
#define DEFAULT_CONSUL_CHECK_INTERVAL		"5s"
#define DEFAULT_ETCD_PORT			2379
#define DEFAULT_ETCD_PROTOCOL			"http"
#define DEFAULT_EXHIBITOR_POLL_INTERVAL_S	300
#define DEFAULT_KUBE_CONTEXT			"kind-kind"
#define DEFAULT_KUBE_NAMESPACE			"default"
#define DEFAULT_KUBE_SCOPE_LABEL		"cluster-name"
#define DEFAULT_KUBE_ROLE_LABEL			"role"
#define DEFAULT_KUBE_LEADER_LABEL_VALUE		"primary"
#define DEFAULT_KUBE_FOLLOWER_LABEL_VALUE	"replica"
#define DEFAULT_KUBE_STANDBY_LEADER_LABEL_VALUE "primary"
