/* How a helper shows the supervisor that it lives. Helpers and supervisor.
 *
 * The two share a timer, which comes with a PING after READY. Whenever the helper goes to sleep or
 * wakes, it sees that the timer ends one beat after the moment at which it works next, or a little
 * earlier. So the timer runs out only when the helper hangs, and at rest nobody wakes for it.
 *
 * Where one of the two is of release ef0ced8 there is no timer, and a PING goes out at each beat. A
 * PING of the supervisor is answered at once. */
#pragma once
#include <stdint.h>

#define ALIVE_TTL_UNKNOWN_MS 30000 /* what the supervisor goes by before the first report */

/* A tenth of the ttl that the supervisor goes by; 0 = that is not known yet. */
static inline int64_t alive_beat_ms(int64_t ttl_ms)
{
	int64_t beat_ms = (ttl_ms > 0 ? ttl_ms : ALIVE_TTL_UNKNOWN_MS) / 10;
	return beat_ms > 200 ? beat_ms : 200;
}
