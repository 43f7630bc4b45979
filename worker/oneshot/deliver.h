/* pgregent-worker --deliver: delivers one notification, and exits. The supervisor runs it as a job,
 * so a receiver, a name server or the system's certificates can block only this process.
 *
 * The input is in the environment, which other users cannot read. Standard output gets one line
 * that has no part of the URL, and may be logged. Standard error gets the receiver's own words. */
#pragma once

#define DELIVER_OPTION	"--deliver"
#define DELIVER_JSON	"PGREGENT_NOTIFY_JSON"
#define DELIVER_URL	"PGREGENT_NOTIFY_URL"
#define DELIVER_COMMAND "PGREGENT_NOTIFY_COMMAND"
#define DELIVER_MS	10000

enum deliver_status {
	DELIVER_DONE = 0,
	DELIVER_FAILED = 1,
	DELIVER_UNKNOWN = 3, /* the receiver may have got it */
};

enum deliver_status oneshot_deliver(void);
