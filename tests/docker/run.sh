#!/usr/bin/env bash
# make docker-test: the image and the compose cluster, built as a user builds them, on a Docker Engine of the test's own. All that was made
# is removed. Ends with "N passed, N failed". K= chooses tests (pytest -k).
# PGREGENT_DOCKER_DIR: a directory that stays, with the engine's images; the next run uses them again.
# SUITE=trixie PG_MAJOR=17: another Debian, and the PostgreSQL that it has.
set -u
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=tests/docker/engine.sh
. tests/docker/engine.sh

# The second half runs in a network namespace of its own: the engine's bridges and firewall rules stay there.
if [ "${1:-}" = inside ]; then
	ip link set lo up
	trap 'stop_engine; share_processors 1; restore_real_time_budget; exit' EXIT INT TERM
	budget=()
	if [ -e /sys/fs/cgroup/cpu/cpu.rt_runtime_us ]; then
		export PGREGENT_REAL_TIME_BUDGET=900000
		budget=(--cpu-rt-runtime="$PGREGENT_REAL_TIME_BUDGET")
	fi
	start_engine "${budget[@]}" || { tail -n 5 "$dir/log" >&2; exit 99; }
	share_processors 20
	container_tests ${K:+-k "$K"}
	exit
fi

SUITE=${SUITE:-bookworm}
base=debian:$SUITE-slim
# tests/docker/network.yml has them, too.
export BASE=$base PG_MAJOR=${PG_MAJOR:-15}
# Debian has one major version in each release, so the image for pg-upgrade also gets the packages of the next release.
case $SUITE in
bookworm) next_suite=trixie PG_NEXT=17 ;;
*) next_suite=forky PG_NEXT=18 ;;
esac
export PG_NEXT
missing() { finish 0 1 "$1"; }
clean() {
	trap - EXIT INT TERM
	stop_engine
	share_processors 1
	[ -n "${PGREGENT_DOCKER_DIR:-}" ] || remove_dir
}
need_engine docker-compose debootstrap iproute2 iptables python3-pytest python3-psycopg2 python3-yaml
use_dir "${PGREGENT_DOCKER_DIR:-}"
trap clean EXIT
trap 'exit 130' INT TERM

# Without bridge and firewall the machine's network stays as it is; builds use the host's.
start_engine --bridge=none --iptables=false --ip-forward=false --ip-masq=false || {
	tail -n 3 "$dir/log"
	missing "no Docker Engine can be started here"
}
share_processors "$(nproc)"
make_base() {
	local mirror root=$dir/root
	docker image inspect "$base" >/dev/null 2>&1 && return
	mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Component: main' | grep -E '/debian/?$' | head -n 1)
	[ -n "$mirror" ] || missing "apt has no source with Debian's packages"
	if ! debootstrap --variant=minbase "$SUITE" "$root" "$mirror" >"$dir/debootstrap.log" 2>&1; then
		tail -n 3 "$dir/debootstrap.log"
		missing "debootstrap could not make a base image (is there a network?)"
	fi
	# As the real one has it: no wait for the disk after each file, no translations.
	echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/docker-apt-speedup"
	echo 'Acquire::Languages "none";' >"$root/etc/apt/apt.conf.d/docker-no-languages"
	tar -C "$root" -c . | docker import - "$base" >/dev/null
	rm -rf "$root"
}
build() { # name, options
	local name=$1
	shift
	docker build -q --network=host -t "$name" --build-arg BASE="$BASE" "$@" >"$dir/build.log" 2>&1 || {
		tail -n 20 "$dir/build.log"
		finish 0 1 "the image $name cannot be built"
	}
	echo "image $name: $(docker image inspect -f '{{.Size}}' "$name" | awk '{ printf "%d MB", $1 / 1e6 }')"
}
start=$SECONDS
add_compose
make_base
build pgregent --build-arg PG_MAJOR="$PG_MAJOR" -f docker/Dockerfile .
build pgregent-backup --build-arg PG_MAJOR="$PG_MAJOR" --build-arg PACKAGES=pgbackrest -f docker/Dockerfile .
printf 'FROM %s\nRUN sed -n "1s/ %s / %s /p" /etc/apt/sources.list >/etc/apt/sources.list.d/next.list\n' "$base" "$SUITE" "$next_suite" |
	build debian-next -
BASE=debian-next build pgregent-next --build-arg PG_MAJOR="$PG_MAJOR" --build-arg PG_NEXT="$PG_NEXT" -f docker/Dockerfile .
for t in etcd haproxy pgbouncer prometheus; do
	build pgregent-$t --target $t -f docker/services.Dockerfile docker
done
echo "images made in $((SECONDS - start)) s"
stop_engine

export PGREGENT_COMPOSE="v2 v1"
run_tests unshare -n "$0" inside
finish "$passed" "$failed"
