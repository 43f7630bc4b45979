#!/usr/bin/env bash
# Finds code that passes the tests on x86-64 and can fail on arm64; CONTRIBUTING.md has the rules. The exit status counts the broken ones.
set -u
cd "$(dirname "$0")/../.." || exit 1
mapfile -t files < <(tests/run/source-files.sh '*.c' '*.h' | grep -v '^tests/')
bad=0
refuse() { # advice, regex of code, regex of the lines (with their file names) that may have it
	grep -nE "$2" "${files[@]}" | grep -vE "${3:-^$}" || return 0
	echo "portability: $1"
	bad=$((bad + 1))
}
# The result of the write test counts only after waitpid(), which orders it.
refuse "share memory through common/core/ipc/shm.h" '\b(MAP_SHARED|_Atomic|shmat|atomic_\w+\(|__atomic_|__sync_)' '^[^:]*(ipc/shm|files/write_test)\.c:'
refuse "volatile is only for signal handlers" '^[^"*]*\bvolatile ' 'volatile sig_atomic_t|^[^:]*etcd/hang_alarm\.c:'
refuse "limit a double before the cast" '\((u?int[0-9]*(_t)?|long|long long|unsigned|size_t)\)\(*(json_(number|real)_value|strtod)\('
refuse "use sysconf(_SC_PAGESIZE)" '\bPAGE_(SIZE|SHIFT|MASK)\b'
refuse "arm64 does not have this system call" '\bsyscall\([0-9]|\bSYS_(open|l?stat|poll|select|pipe|dup2|v?fork|getdents|epoll_wait|rename|unlink)\b'

# On x86-64 none of these orderings costs an instruction, so no test there notices the loss of one.
ordered() { # file, function, its accesses and barriers in their order
	local found
	found=$(sed -n "/^[a-z].* $2(/,/^}/p" "$1" | grep -oE 'thread_fence|memory_order_\w+|memcpy|buf_add|pg_read_barrier|GetFlushRecPtr' |
		sed 's/memory_order_//' | uniq | xargs)
	[ "$found" != "$3" ] || return 0
	echo "portability: $2() in $1 has the order \"$found\", and arm64 needs \"$3\""
	bad=$((bad + 1))
}
ordered common/core/ipc/shm.c shm_scalar_set release
ordered common/core/ipc/shm.c shm_scalar_get acquire
ordered common/core/ipc/shm.c shm_doc_write "relaxed thread_fence release memcpy relaxed release"
ordered common/core/ipc/shm.c shm_doc_read "acquire relaxed buf_add thread_fence acquire relaxed"
ordered worker/programs/module/admission.c end_of_wal "pg_read_barrier GetFlushRecPtr"
exit $bad
