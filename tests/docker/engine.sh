# shellcheck shell=bash
# A Docker Engine of the test's own, all its files below $dir; sourced by run.sh and run-quick.sh. No running engine is
# touched. The caller says what `missing` means: the machine cannot give something.
export DOCKER=/usr/bin/docker # the one beside the engine; some machines have a newer client alone, elsewhere
PATH=$PATH:/usr/sbin:/sbin
engine_pid=
. tests/run/totals.sh

docker() { "$DOCKER" "$@"; }
# Nothing of the caller's engine or login counts.
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_CERT_PATH

# Where an engine is installed, of Docker's own packages perhaps, nothing takes its place.
need_engine() { # packages beside it
	local log
	[ "$(id -u)" -eq 0 ] || missing "a Docker Engine needs root"
	command -v dockerd >/dev/null || set -- docker.io "$@"
	# Since Debian 13 the client and its builder are packages of their own.
	type -P docker >/dev/null || grep -q '^12\.' /etc/debian_version || set -- docker-cli docker-buildx "$@"
	log=$(mktemp) || exit 1
	tests/deps-install.sh "$@" >"$log" 2>&1 || {
		tail -n 3 "$log"
		rm -f "$log"
		missing "packages cannot be installed: $*"
	}
	rm -f "$log"
	[ -x $DOCKER ] || DOCKER=$(command -v docker) || missing "there is dockerd, and no docker"
}
use_dir() { # a directory that may stay, or ""
	dir=$1
	[ -n "$dir" ] || dir=$(mktemp -d /tmp/pgregent-docker.XXXXXX) || exit 1
	mkdir -p "$dir/config"
	export dir DOCKER_HOST=unix://$dir/sock DOCKER_CONFIG=$dir/config DOCKER_BUILDKIT=1 PYTHONDONTWRITEBYTECODE=1
	export PGREGENT_DOCKER_DIR_IN_USE=$dir
}
# `docker compose` beside docker-compose 1.29: what this machine has, or that of the next Debian, as a plugin of this client alone.
add_compose() {
	"$DOCKER" compose version >/dev/null 2>&1 && return
	tests/fetch/unpack-deb.sh trixie "$dir/compose" docker-compose >"$dir/compose.log" 2>&1 || {
		tail -n 3 "$dir/compose.log"
		missing "docker compose of Debian 13 cannot be had"
	}
	mkdir -p "$DOCKER_CONFIG/cli-plugins"
	ln -sf "$dir/compose/usr/libexec/docker/cli-plugins/docker-compose" "$DOCKER_CONFIG/cli-plugins/"
}

start_engine() { # options
	setsid dockerd --data-root "$dir/data" --exec-root "$dir/run" --pidfile "$dir/pid" -H "unix://$dir/sock" "$@" >>"$dir/log" 2>&1 </dev/null &
	engine_pid=$!
	local i
	for ((i = 0; i < 300; i++)); do
		docker info >/dev/null 2>&1 && return 0
		kill -0 "$engine_pid" 2>/dev/null || break
		sleep 0.1
	done
	return 1
}
# The processes of all containers together, and of all steps of an image, have the share of one that runs beside them. What is measured here
# is measured outside too, where each has its own.
share_processors() { # of how many processes
	local group=/sys/fs/cgroup/cpu/docker
	[ ! -e ${group%/docker}/cpu.shares ] || { mkdir -p $group && echo $((1024 * $1)) >$group/cpu.shares; }
}
# An engine leaves its real-time budget behind, in a control group that it shares with the machine's own engine.
budget_file=/sys/fs/cgroup/cpu/docker/cpu.rt_runtime_us
budget_before=$(cat $budget_file 2>/dev/null) || budget_before=0
restore_real_time_budget() {
	[ ! -e $budget_file ] || echo "$budget_before" >$budget_file
}
stop_engine() {
	[ -n "$engine_pid" ] || return 0
	local running
	mapfile -t running < <(docker ps -aq 2>/dev/null)
	[ ${#running[@]} -eq 0 ] || docker rm -f -v "${running[@]}" >/dev/null 2>&1
	kill "$engine_pid" 2>/dev/null
	wait "$engine_pid" 2>/dev/null
	engine_pid=
}
remove_dir() {
	# A layer that is still mounted would be emptied, not removed.
	awk -v d="$dir/" 'index($2, d) == 1 { print $2 }' /proc/mounts | sort -r | xargs -r umount -l 2>/dev/null
	rm -rf "$dir"
}

# pytest, and its totals in passed and failed.
run_tests() { # a command that ends with pytest's options
	local out
	out=$(mktemp) || exit 1
	"$@" 2>&1 | tee "$out"
	count_pytest "$out"
	rm -f "$out"
}
container_tests() { # pytest's options
	/usr/bin/python3 -B -m pytest -p no:cacheprovider -q --no-header -rfs --durations=10 tests/docker "$@"
}

finish() { # passed, failed, what
	report "$1 $2"
	echo "containers: ${3:+$3; }$1 passed, $2 failed"
	exit "$(($2 > 0))"
}
