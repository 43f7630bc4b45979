/* What a restore and a major upgrade have in common. Each is described by one DCS key with a phase,
 * from which every member derives its next step. */
#pragma once
#include <stdint.h>

#define OP_TEXT_BYTES 400
#define OP_STEPS_MAX  12

enum step_outcome { STEP_NOT_RUN = 0, STEP_OK, STEP_FAILED, STEP_TRY_AGAIN };

/* This member's progress in one attempt. A new worker starts with none, so each step has to be
 * repeatable. */
struct op_steps {
	int64_t id;		/* of the attempt */
	int64_t phase_since_ms; /* when this worker first saw the phase */
	unsigned running;	/* the step that runs, or ran last, as the background task */
	struct op_step_record {
		enum step_outcome outcome; /* of the last run */
		unsigned tries;
		int64_t first_ms, ended_ms; /* the end of the first run, and of the last */
	} of[OP_STEPS_MAX];
	char error[OP_TEXT_BYTES]; /* of the last step that failed */
};
