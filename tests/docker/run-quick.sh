#!/usr/bin/env bash
# The part of the container tests that `make test` has time for: one container gets a cluster, and the compose files are valid. The image is
# made as docker/Dockerfile says, but for what that fetches: programs of build/san, and PostgreSQL as it is installed here.
# Where no Docker Engine can be started, the tests count as skipped.
set -u
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=tests/docker/engine.sh
. tests/docker/engine.sh
missing() {
	report "skip 1 containers: $1"
	finish 0 0 "skipped: $1"
}

if [ "${1:-}" != inside ]; then
	need_engine docker-compose iproute2 iptables python3-pytest python3-psycopg2 python3-yaml
	# The engine's bridges and firewall rules stay in a network namespace of its own.
	unshare -n true 2>/dev/null || missing "no network namespace can be made here"
	exec unshare -n "$0" inside
fi

clean() {
	trap - EXIT INT TERM
	stop_engine
	remove_dir
}
use_dir ""
trap clean EXIT
trap 'exit 130' INT TERM
ip link set lo up
start_engine || {
	tail -n 3 "$dir/log"
	missing "no Docker Engine can be started here"
}

# The instructions of a stage that need no network, and no package's user. Building the server module needs a network.
offline() { # file, stage
	sed -e ':a' -e '/\\$/{N;s/\\\n//;ta}' "$1" | awk -v stage="$2" '/^FROM/ { on = $NF == stage || (on && $2 == stage && $NF != "module") } on' |
		grep -vE '^RUN.* apt-get |^USER |/out/packages|--from=module' | sed 's,--from=build /out/,,'
}
major=$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 -printf '%f\n' | sort -n | tail -n 1)
build() { # name, file, stage
	{
		echo "ARG BASE"
		offline "$2" "$3"
	} >"$dir/Dockerfile"
	docker build -q --network=none --build-arg BASE=installed --build-arg PG_MAJOR="$major" \
		-t "$1" -f "$dir/Dockerfile" "$dir/context" >"$dir/build.log" 2>&1 || {
		tail -n 20 "$dir/build.log"
		finish 0 1 "the image $1 cannot be built"
	}
}
context=$dir/context
make --no-print-directory SAN=1 install-programs DESTDIR="$context" PREFIX=/usr/local >"$dir/build.log" 2>&1 || {
	tail -n 5 "$dir/build.log"
	finish 0 1 "make install-programs fails"
}
install -D -t "$context/docker" docker/backup docker/spilo-roles docker/patroni
tests/docker/installed.sh "$context"/usr/local/bin/pgregent* "$context"/usr/local/lib/pgregent/pgregent-* | docker import - installed >/dev/null ||
	finish 0 1 "what is installed here makes no image"
build pgregent docker/Dockerfile postgres
build pgregent-etcd docker/services.Dockerfile etcd

# C: the other locales come with the real image.
export PGREGENT_IMAGE_LOCALE=C
run_tests container_tests -k 'bootstraps and plain or valid'
finish "$passed" "$failed"
