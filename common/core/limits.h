/* Every bound has a name and a reason. Every process uses it. */
#pragma once

#define LIMIT_NAME	      128  /* member, scope, namespace; with the zero */
#define LIMIT_PATH	      1024 /* file names that we handle, with the zero */
#define LIMIT_PORTS	      128  /* of the remote hosts of a standby cluster, with commas */
#define LIMIT_URL	      512  /* conn_url, api_url */
#define LIMIT_MEMBERS	      128  /* further keys are counted and reported */
#define LIMIT_PERMANENT_SLOTS 2048 /* entries of `slots`; further ones are counted and reported */
#define LIMIT_RETAINED_SLOTS  384  /* slots of present and absent members in /status */
/* Of one server. All slots that the agent manages fit; further ones are counted and left alone. */
#define LIMIT_SLOTS		 (LIMIT_MEMBERS + LIMIT_RETAINED_SLOTS + LIMIT_PERMANENT_SLOTS)
#define LIMIT_SLOT_NAME		 64	       /* NAMEDATALEN of PostgreSQL */
#define LIMIT_HISTORY		 1024	       /* rows of the history key; the newest are kept */
#define LIMIT_HISTORY_TEXT	 (1024 * 1024) /* a history file: some 20,000 timelines */
#define LIMIT_DCS_VALUE		 (1024 * 1024) /* a larger value is treated as unreadable */
#define LIMIT_DCS_TREE		 (16 * 1024 * 1024) /* all keys of a scope in one answer */
#define LIMIT_JSON_DEPTH	 32
#define LIMIT_CONFIG_FILE	 (4 * 1024 * 1024)
#define LIMIT_IPC_FRAME		 (64 * 1024) /* one message with its tail; jobs fit */
#define LIMIT_IPC_FDS		 4
#define LIMIT_JOBS		 8	     /* at a time */
#define LIMIT_JOB_OUTPUT	 (16 * 1024) /* ring per job slot: the tail is kept */
#define LIMIT_ARGS		 1024	     /* strings of one job's message */
#define LIMIT_ENV		 4096 /* that we are started with; a pod has seven for each service */
#define LIMIT_SHM_DOC		 (1024 * 1024) /* one copy of one published document */
#define LIMIT_FDS		 4096
#define LIMIT_API_ANSWER	 (4 * 1024 * 1024) /* a configuration as Python prints it */
#define LIMIT_HTTP_BODY		 (4 * 1024 * 1024)
#define LIMIT_PAGE_DOC		 LIMIT_DCS_VALUE /* a document of the worker's page: any readable key */
#define LIMIT_DYNAMIC		 (256 * 1024) /* dynamic configuration as compact JSON; fits each DCS */
#define LIMIT_CONNINFO		 4096
#define LIMIT_PLAN_ACTIONS	 24 /* actions of one decision */
#define LIMIT_HA_STAGES		 24 /* awaited operations of one decision cycle; then it ends */
#define LIMIT_PEERS		 LIMIT_MEMBERS
#define LIMIT_SYNC_NAMES	 LIMIT_MEMBERS
#define LIMIT_SYNC_TEXT		 (LIMIT_SYNC_NAMES * 68) /* synchronous_standby_names with all members */
#define LIMIT_LEASE_MS		 300000			 /* supervisor refuses a longer lease */
#define LIMIT_ON_STOP_MS	 10000	 /* before the agent ends; a hung script must not hold it */
#define LIMIT_WORD_MS		 3600000 /* of a failsafe word, whatever its sender asks for */
#define LIMIT_TTL_MIN_MS	 3000
#define LIMIT_SHORT_LEASE_MIN_MS 1000 /* of fast_failover */
#define LIMIT_SHORT_LEASE_MAX_MS 10000
#define LIMIT_VIP_CLIENTS	 32768 /* connections that are woken after a move; 640 kB */
#define LIMIT_HANG_MIN_S	 5 /* primary_hang_timeout: less tells no hung server from a slow one */
#define LIMIT_HANG_MAX_S	 86400
