/* Between the conversation (conversation.c) and a receiver (fuzz_ipc_*.c). */
#pragma once
#include <sys/types.h>

#include "common/core/ipc/ipc.h"
#include "tests/fuzz/lib/fuzz.h"

/* ---- defined by the receiver ---- */

extern const enum ipc_role target_role;
extern const enum ipc_role target_senders[4]; /* the first byte of an input picks one */

void target_start(void);	 /* before each input */
void target_turn(void);		 /* one iteration of its event loop */
void target_event(uint8_t what); /* anything but a message from the sender */
void target_end(void);
int target_socket(void); /* the sender's end; -1 = closed */

/* ---- for the receiver ---- */

extern enum ipc_role fuzz_sender;

pid_t fuzz_new_pid(void);
int fuzz_descriptor(void);
void fuzz_drain(int fd);
/* Sends a valid WELCOME, which random input would not form: its paths are kilobytes apart. */
void fuzz_welcome(int fd);
