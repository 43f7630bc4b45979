#!/usr/bin/env bash
# make deps: every include line against the table of the layers, every binary's libraries against its allowance.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
bad=0
build=${BUILD:-build/release}
# A check that finds no input would pass. So a missing tool, source list or program is an error.
require() { # what is missing otherwise, then a command
	"${@:2}" >/dev/null && return
	echo "deps: cannot check without $1"
	bad=$((bad + 1))
	false
}
for tool in nm objdump readelf perl; do
	require "the program $tool" command -v $tool
done
require "a list of the sources" test -n "$(tests/run/source-files.sh '*.c')" || exit 1
base="common/core/ common/ext/ common/model/"
pure="common/model/ common/core/str.h common/core/utf8.h common/core/hash.h common/core/limits.h common/core/minmax.h common/core/invariant.h common/core/hash.h common/core/ipc/vip_contract.h"
# The subjects of the HA rules. Each may include only those before it.
subjects="base|citus|slots|sync|failsafe|cluster_ops|eligibility|switchover|space|bootstrap|repair|replica|outage|leader|election|requests|postgres|stop|lease"
below_commands="common/ ctl/ctl.h ctl/(terminal|access|shared)/ ctl/commands/commands.h"
allowed() { # file -> regular expressions, separated by spaces, for the start of what it may include
	case $1 in
	common/core/*) echo "common/core/" ;;
	common/ext/*) echo "common/core/ common/ext/" ;;
	common/model/*) echo "common/core/ common/model/" ;;
	common/config/*) echo "common/core/ common/ext/ common/model/ common/config/" ;;
	common/status/*) echo "$base common/status/" ;;
	# A backend uses the shared files of common/dcs and no other backend. Only the table in dcs.c knows them all.
	common/dcs/dcs.c) echo "$base common/dcs/" ;;
	common/dcs/etcd/v2/*) echo "$base common/dcs/[^/]*$ common/dcs/etcd/[^/]*$ common/dcs/etcd/v2/ common/dcs/etcd/v3/response.h" ;;
	common/dcs/etcd/*) echo "$base common/dcs/[^/]*$ common/dcs/etcd/[^/]*$ common/dcs/etcd/v3/ common/dcs/etcd/embedded/" ;;
	common/dcs/*/*) echo "$base common/dcs/[^/]*$ ${1%/*}/" ;;
	common/dcs/*) echo "$base common/dcs/[^/]*$" ;;
	supervisor/fence/*) echo "common/core/ supervisor/fence/" ;;
	supervisor/*) echo "common/core/ supervisor/" ;;
	worker/ha/*/*)
		local subject=${1#worker/ha/}
		subject=${subject%%/*}
		[[ "|$subjects|" == *"|$subject|"* ]] && echo "$pure worker/ha/(${subjects%%"$subject"*}$subject)/"
		;;
	worker/ha/*) echo "$pure worker/ha/" ;;
	worker/programs/files/*) echo "common/core/ common/model/ worker/programs/files/" ;;
	worker/programs/module/*) echo "worker/programs/module/" ;;
	worker/programs/vip/*) echo "common/core/ worker/programs/vip/" ;;
	worker/programs/heartbeat/*) echo "common/core/ common/model/ worker/programs/heartbeat/" ;;
	worker/programs/step/*) echo "common/ worker/programs/(files|step)/" ;;
	worker/programs/pg_upgrade/*) echo "common/ worker/programs/(files|step|pg_upgrade)/" ;;
	worker/programs/setup/*) echo "common/ worker/programs/(etcd|setup|vip)/" ;;
	worker/programs/backup/*) echo "common/ worker/programs/(files|step|backup)/" ;;
	worker/programs/etcd/*) echo "common/ worker/programs/etcd/" ;;
	worker/postgres/client/*) echo "common/ worker/base/coroutine.h worker/postgres/client/ worker/postgres/config/recovery.h" ;;
	worker/postgres/*) echo "common/ worker/base/coroutine.h worker/base/supervisor_client.h worker/postgres/" ;;
	# The modules of the worker: each may use those below it, and none above or beside it.
	worker/base/*) echo "common/ worker/base/" ;;
	worker/store/*) echo "common/ worker/base/ worker/ha/ worker/store/" ;;
	worker/peers/*) echo "common/ worker/base/ worker/store/ worker/peers/" ;;
	worker/pooler/*) echo "common/ worker/(base|store|peers|postgres|pooler)/" ;;
	worker/fast_failover/*) echo "common/ worker/(base|store|fast_failover)/ worker/ha/lease/" ;;
	worker/vip/*) echo "common/ worker/(base|store|peers|pooler|vip)/ worker/ha/lease/" ;;
	worker/citus/*) echo "common/ worker/(base|store|peers|ha|postgres|citus)/" ;;
	worker/server/cluster_ops/*) echo "common/ worker/(base|store|pooler|ha|postgres|server)/" ;;
	worker/server/*) echo "common/ worker/base/ worker/store/ worker/peers/ worker/pooler/ worker/citus/ worker/ha/ worker/postgres/ worker/server/" ;;
	worker/config/*) echo "common/ worker/base/ worker/store/ worker/peers/ worker/server/ worker/postgres/ worker/config/" ;;
	worker/requests/*) echo "common/ worker/base/ worker/store/ worker/peers/ worker/server/ worker/ha/ worker/postgres/ worker/pooler/ worker/requests/" ;;
	worker/checks/*) echo "common/ worker/(base|store|peers|server|config|postgres|requests|fast_failover|checks)/" ;;
	worker/notify/*) echo "common/ worker/(base|store|peers|notify)/ worker/oneshot/deliver.h worker/postgres/config/syncfs.h" ;;
	worker/explain/*) echo "common/ worker/(base|store|peers|server|config|ha|postgres|requests|fast_failover|vip|notify|explain)/ worker/oneshot/check_(start|subscription).h" ;;
	worker/publish/*) echo "common/ worker/(base|store|peers|server|ha|postgres|requests|fast_failover|explain|publish)/" ;;
	worker/oneshot/*) echo "common/ worker/config/config.h worker/postgres/ worker/oneshot/" ;;
	worker/*) echo "common/ worker/[^/]*$ worker/(base|store|peers|pooler|server|config|requests|checks|explain|publish|oneshot|ha|postgres)/" ;;
	api/*) echo "common/ api/" ;;
	# The layers of pgregentctl, from the lowest. A command includes no other command, unless it runs that one as a step of its own.
	ctl/ctl.h) echo "common/" ;;
	ctl/terminal/*) echo "common/ ctl/ctl.h ctl/terminal/" ;;
	ctl/access/*) echo "common/ ctl/ctl.h ctl/(terminal|access)/" ;;
	ctl/shared/*) echo "common/ ctl/ctl.h ctl/(terminal|access|shared)/" ;;
	ctl/commands/report/*) echo "$below_commands ${1%/*}/ ctl/commands/doctor/doctor.h" ;;
	ctl/commands/create_app/*) echo "$below_commands ${1%/*}/ ctl/commands/connect/connect.h" ;;
	ctl/commands/*/*) echo "$below_commands ${1%/*}/" ;;
	ctl/commands/*) echo "$below_commands" ;;
	ctl/companions/*) echo "common/ ctl/terminal/args.h ctl/companions/" ;;
	ctl/*/*) ;;
	ctl/*) echo "$below_commands ctl/[^/]*$ ctl/companions/companions.h" ;;
	tests/*) echo "common/ supervisor/ worker/ api/ ctl/ tests/" ;;
	esac
}
while IFS= read -r file; do
	list=$(allowed "$file")
	pattern="^(${list// /|})"
	while IFS= read -r inc; do
		if [ -z "$list" ] || ! [[ $inc =~ $pattern ]]; then
			echo "$file may not include $inc"
			bad=$((bad + 1))
		fi
	done < <(sed -nE 's/^[[:space:]]*#[[:space:]]*include[[:space:]]*"([^"]+)".*/\1/p' "$file")
done < <(tests/run/source-files.sh '*.c' '*.h')
# Each file or folder of ctl/commands has the name of a command that it defines, and no other place defines one.
while read -r name; do
	grep -qs "^void cmd_$name(" "ctl/commands/$name.c" "ctl/commands/$name/$name.c" && continue
	echo "neither ctl/commands/$name.c nor ctl/commands/$name/$name.c defines cmd_$name()"
	bad=$((bad + 1))
done < <(tests/run/source-files.sh 'ctl/commands/*.c' | cut -d / -f 3 | sed 's/\.c$//' | sort -u)
while read -r file; do
	echo "$file defines a command, which belongs in ctl/commands/NAME.c or ctl/commands/NAME/NAME.c"
	bad=$((bad + 1))
done < <(tests/run/source-files.sh 'ctl/*.c' | grep -vE '^ctl/commands/(\w+)(/\1)?\.c$' | xargs grep -l '^void cmd_')
# Every layer includes ctl/ctl.h, so the check of includes could not see a call to a function that is declared there.
if grep -HnE '^\w.*\(' ctl/ctl.h; then
	echo "ctl/ctl.h may not declare a function"
	bad=$((bad + 1))
fi
# A room's struct is written in its own directory: others call. main.c and inbox.c connect the rooms; the settings on the
# ground floor are made by config.c.
while IFS= read -r line; do
	echo "written from outside of its room: $line"
	bad=$((bad + 1))
done < <(tests/run/source-files.sh 'worker/*.c' | grep -vE '^worker/(ha|postgres|programs|main\.c|inbox\.c)' | xargs grep -nE \
	'(->|\.)(g|store|peers|server|config|requests|explain|publish)(->|\.)[][a-z_0-9.>-]*[[:space:]]*(=[^=]|[-+|]=|\+\+|--)' |
	grep -vE 'cf->g->(tree|dynamic) = |^worker/config/config\.c:.*cf->g->set\.')
# common/core is libc only; worker/ha sees of common/core what the table says, also through model headers.
check_libs() { # program allowed-regex
	require "$build/$1" test -x "$build/$1" || return
	while IFS= read -r lib; do
		if ! [[ $lib =~ ^(libc|libm|libasan|libubsan|libgcc_s|ld-linux-(x86-64|aarch64)|linux-vdso|libpthread|librt|libdl)\.so ]] &&
			! [[ $lib =~ $2 ]]; then
			echo "$build/$1 links $lib"
			bad=$((bad + 1))
		fi
	done < <(objdump -p "$build/$1" | awk '$1 == "NEEDED" {print $2}')
}
check_libs pgregent '^libcap\.so'
check_libs pgregent-deadman '^$'
check_libs pgregent-files '^$'
check_libs pgregent-vip '^$'
check_libs pgregent-heartbeat '^lib(hogweed|nettle)\.so'
check_libs pgregent-worker '^lib(pq|yaml|jansson|curl|cares).*\.so'
check_libs pgregent-api '^lib(microhttpd|gnutls|yaml|jansson|cares).*\.so'
check_libs pgregent-store '^lib(gnutls|yaml|jansson|curl|cares).*\.so'
check_libs pgregent-setup '^lib(gnutls|pq|yaml|jansson|curl|cares).*\.so'
check_libs pgregent-pgupgrade '^lib(pq|jansson).*\.so'
check_libs pgregent-backup '^lib(pq|yaml|jansson|cares).*\.so'
check_libs pgregentctl '^lib(yaml|jansson|cares).*\.so'
# What must never be wrong is what the dead-man is built from, headers included. It has to stay so short that a
# careful person reads it in an afternoon. Only code counts, so that an explanation never fails this check.
trusted_max=3600
code_lines() { # files
	cat "$@" | perl -0777 -pe 's{("(?:\\.|[^"\\\n])*"|\x27(?:\\.|[^\x27\\\n])*\x27)|/\*.*?\*/|//[^\n]*}{$1}gs' | grep -c '[^[:space:]]'
}
trusted_files() { # build directory
	readelf -sW "$1/pgregent-deadman" | awk '$4 == "FILE" {print $8}' | while read -r unit; do
		for d in "$1/supervisor/fence/${unit%.c}.d" "$1"/common/core{,/ipc}/"${unit%.c}.d"; do
			[ -e "$d" ] && tr ' ' '\n' <"$d" | grep -E '^(supervisor|common)/.*\.[ch]$'
		done
	done | sort -u
}
mapfile -t trusted < <(trusted_files "$build")
lines=$(code_lines /dev/null "${trusted[@]}")
if [ ${#trusted[@]} -lt 10 ] || [ "$lines" -ge $trusted_max ]; then
	echo "$build/pgregent-deadman is built from ${#trusted[@]} files with $lines lines of code, less than $trusted_max are allowed"
	bad=$((bad + 1))
fi
# What a process must never do, by what it asks of the C library.
check_calls() { # regex of calls, then files that may not import them
	local calls=$1
	shift
	require "${1:-the objects in $build}" test -e "${1:-}" || return
	while read -r file call; do
		echo "$file calls $call"
		bad=$((bad + 1))
	done < <(nm -A --undefined-only "$@" | awk '{sub(/:$/, "", $1); sub(/@.*/, "", $3); print $1, $3}' | grep -xE "[^ ]+ ($calls)")
}
run='v?fork|f?exec(v|l)[a-z]*|posix_spawnp?|system|popen|clone|pthread_create'
resolve='getaddrinfo|gethostby[a-z0-9_]*|res_n?(search|query)'
users='get(pw|gr)[a-z_]*'
check_calls "$resolve|pthread_create|fopen" "$build/pgregent"
check_calls "$run|$resolve|$users" "$build/pgregent-deadman" "$build/pgregent-vip" "$build/pgregent-heartbeat"
# With --basebackup, that program replaces its own process with pg_basebackup.
check_calls "posix_spawnp?|connect|$resolve" "$build/pgregent-files"
check_calls "$run|$resolve|connect" "$build/pgregent-api"
# The worker's program also serves --validate-config, --generate-config and --deliver, which end by themselves.
mapfile -t objects < <(find "$build/worker" "$build/common" -name '*.o' 2>/dev/null |
	grep -vE '/worker/programs/|/core/child\.o$|/config/validate/(program|checks_net)\.o$|/worker/(oneshot/)?(generate(_mode)?|deliver)\.o$')
check_calls "$run|$resolve|child_(start|run)" "${objects[@]}"
# Outside of the supervisor, each of these jobs is done in one place.
only_in() { # what to use instead, regex of calls, regex of the files that may have them
	while IFS= read -r line; do
		echo "use $1: $line"
		bad=$((bad + 1))
	done < <(tests/run/source-files.sh 'api/*.c' 'common/*.c' 'ctl/*.c' 'worker/*.c' | grep -vE "$3" | xargs grep -nE "\b($2)")
}
# The exceptions replace their own process with pgregent, pgregent-store, pg_basebackup or psql.
only_in common/core/child.h '(posix_spawnp?|f?exec[vl][pe]*)\(' 'core/child\.c|setup/(main|service)\.c|etcd/node\.c|files/basebackup\.c|commands/psql\.c'
only_in common/core/wait.h '(nanosleep|u?sleep)\(|poll\(NULL' 'core/(wait|loop|killtree|last_fence)\.c'
# The exceptions are event loops, or look at a descriptor without waiting.
only_in common/core/wait.h '(p?poll|p?select)\(' 'core/(wait|loop|ipc/supervised|ipc/ipc_helpers)\.c|files/logwriter\.c|base/link\.c|health/address_check\.c'
only_in common/core/child.h '(system|popen)\(' '^$'
only_in common/ext/sql.h 'PQ(connect(db|Start)\w*|sendQuery\w*|exec\w*)\(' 'ext/sql\.c|postgres/client/connection\.c'
only_in worker/programs/etcd/x509.h 'gnutls_x509_crt_(privkey_)?sign2?\(' 'etcd/x509\.c'
# A container's self-signed certificate is made by the worker, which does not link GnuTLS.
only_in worker/programs/etcd/x509.h 'openssl"' 'container/container_tls\.c'
# The exceptions create a file in its place: a test, a signal file, or a part of a new directory.
only_in common/core/file.h 'mko?stemp\(|O_EXCL' 'core/file\.c|files/(fs|ops)\.c|pg_upgrade/unpack\.c|step/data_dir\.c'
tests/lint/portability.sh
bad=$((bad + $?))
tests/lint/root_needs.py
bad=$((bad + $?))
tests/lint/private_servers.py
bad=$((bad + $?))
tests/lint/step_fields.py
bad=$((bad + $?))
tests/lint/ha_memory_owners.py
bad=$((bad + $?))
# Pages that are printed from the code are what it prints.
for page in ${PAGES:-$build/tests/docs/*_page}; do
	name=${page##*/}
	if ! "$page" | diff -q "docs/reference/${name%_page}.md" - >/dev/null; then
		echo "docs/reference/${name%_page}.md is not what the code prints: make docs"
		bad=$((bad + 1))
	fi
done
# No rule stands in the table that nothing decides by.
mapfile -t rules < <(sed -nE 's/^RULE\((\w+),.*/\1/p' common/model/rules_*.def)
require "the rules of common/model" test ${#rules[@]} -gt 0
for rule in "${rules[@]}"; do
	grep -rqE --include='*.c' "\bRULE_$rule\b" worker/ha && continue
	echo "no decision names the rule $rule of common/model"
	bad=$((bad + 1))
done
# make test checks each guarantee on real servers.
mapfile -t guarantees < <(sed -nE 's/^\| \*\*([SV][0-9]+)\*\*.*/\1/p' docs/reference/rules.md)
require "the guarantees of docs/reference/rules.md" test ${#guarantees[@]} -gt 0
for guarantee in "${guarantees[@]}"; do
	grep -qE "^[a-z].* $guarantee( |$)" tests/integration/quick.txt && continue
	echo "no test of tests/integration/quick.txt checks the guarantee $guarantee"
	bad=$((bad + 1))
done
# Names of rules in comments, in the directories that have no other ones any more.
tests/lint/rule_names.py api common conf ctl supervisor tests worker
bad=$((bad + $?))
# Mutations whose text has changed test nothing; that they are still noticed only a long run shows.
tests/lint/mutation_targets.py
bad=$((bad + $?))
echo "deps: $bad violations"
report "$((bad == 0)) $bad"
[ "$bad" -eq 0 ]
