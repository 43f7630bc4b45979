/* Defaults of settings: the code that reads a setting, the sample configuration and the table in
 * common/config/schema.c take them from here. A default that is only a branch in the reading code,
 * as for most switches, is not listed. The file is in common/model because the DCS backends may not
 * include common/config. */
#pragma once

/* A numeric default as a string literal. Numbers below must therefore be plain literals. */
#define DEFAULT_AS_TEXT(number)	 DEFAULT_AS_TEXT_(number)
#define DEFAULT_AS_TEXT_(number) #number

/* Dynamic configuration. */
#define DEFAULT_TTL_S			30
#define DEFAULT_LOOP_WAIT_S		10
#define DEFAULT_RETRY_TIMEOUT_S		10
#define DEFAULT_MAXIMUM_LAG_ON_FAILOVER 1048576
#define DEFAULT_MAXIMUM_LAG_ON_SYNCNODE -1
#define DEFAULT_MAX_TIMELINES_HISTORY	0
#define DEFAULT_PRIMARY_START_TIMEOUT_S 300
#define DEFAULT_OUTAGE_TIMEOUT_MIN_S	20 /* the default is ttl, if that is longer */
#define DEFAULT_SERVICE_CHECK_MAX_S	15
#define DEFAULT_PRIMARY_STOP_TIMEOUT_S	0
#define DEFAULT_PRIMARY_RACE_BACKOFF_S	0
#define DEFAULT_SYNCHRONOUS_NODE_COUNT	1
#define DEFAULT_MEMBER_SLOTS_TTL_S	1800
#define SLOT_WAL_BUDGET_MIN_MB		128 /* a replica that keeps up retains some WAL, too */
#define DEFAULT_STANDBY_CLUSTER_PORT	5432
#define DEFAULT_USE_SLOTS		1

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
#define DEFAULT_NAMESPACE		 "service"
#define DEFAULT_LOG_TYPE		 "plain"
#define DEFAULT_LOG_LEVEL		 "INFO"
#define DEFAULT_LOG_TRACEBACK_LEVEL	 "ERROR"
#define DEFAULT_LOG_FORMAT		 "%(asctime)s %(levelname)s: %(message)s"
#define DEFAULT_LOG_MAX_QUEUE_SIZE	 1000
#define DEFAULT_LOG_FILE_NUM		 4
#define DEFAULT_LOG_FILE_SIZE		 25000000
#define DEFAULT_REQUEST_QUEUE_SIZE	 128
#define DEFAULT_DATABASE		 "postgres"
#define DEFAULT_CONFIG_BASE_NAME	 "postgresql"
#define DEFAULT_PG_CTL_TIMEOUT_S	 60
#define DEFAULT_WATCHDOG_DEVICE		 "/dev/watchdog"
#define DEFAULT_WATCHDOG_SAFETY_MARGIN_S 5
#define DEFAULT_TAG_PRIORITY		 1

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
