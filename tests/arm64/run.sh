#!/usr/bin/env bash
# make arm64-test: builds pgregent in build/arm64 with Debian 12's cross compiler, with warnings as errors. It then runs the unit tests,
# the simulator and a cluster under QEMU's user-mode emulation. PostgreSQL, etcd and the kernel are this machine's own.
# K= chooses parts: "build unit sim cluster". OPT= replaces the optimization, and SEEDS= the number of simulated histories.
set -u
cd "$(dirname "$0")/../.." || exit 1
. conf/packaging/release/roots.sh
[ "$(id -u)" -eq 0 ] || { echo "make arm64-test needs root" >&2 && exit 2; }
build=build/arm64
emulated() { tests/arm64/emulated.sh build/debs/qemu/usr/bin/qemu-aarch64 "$@"; }

part_build() {
	mkdir -p $build
	{ open_build_root bookworm arm64 && online apt-get -qy install libcmocka-dev:arm64; } >$build/root.log 2>&1 ||
		{ tail -n 30 $build/root.log >&2 && return 1; }
	# The programs run outside of that system, and some get an empty environment. So they contain the path of their libraries.
	local libraries=$root/usr/lib/aarch64-linux-gnu
	mkdir -p "$root/tree"
	unshare -mpf --kill-child sh -c 'mount --bind . "$1/tree" && exec tests/deb/enter.sh "$@"' sh "$root" network \
		make -C /tree -k -j"$(nproc)" B=$build CC=aarch64-linux-gnu-gcc AR=aarch64-linux-gnu-ar PKG_CONFIG=aarch64-linux-gnu-pkg-config \
		ZOOKEEPER=1 OPT="-Werror ${OPT:--O2 -D_FORTIFY_SOURCE=2}" \
		LINKOPT="-Wl,--dynamic-linker=$libraries/ld-linux-aarch64.so.1,--disable-new-dtags,-rpath,$libraries" \
		unit-bins sim-bin $build/tests/integration/tools/pipewriter
}
part_unit() {
	local programs=(tests/unit/*/test_*.c)
	programs=("${programs[@]/*\//$build/tests/unit/}")
	UNIT_EMULATED=1 UNIT_TIMEOUT=3600 emulated tests/run/unit.sh "${programs[@]%.c}"
}
part_sim() { emulated timeout 3600 $build/tests/sim/sim --short --seeds "${SEEDS:-500}"; }
part_cluster() {
	PGREGENT_BUILD=$PWD/$build JOBS=1 emulated tests/run/integration.sh \
		"test_switchover_and_back_loses_nothing or test_node_off_failover_and_rejoin" tests/integration/cluster/test_cluster.py
}

failed=
for name in ${K:-build unit sim cluster}; do
	declare -F "part_$name" >/dev/null || { echo "K=$K: build, unit, sim and cluster are allowed" >&2 && exit 2; }
	"part_$name" || failed+=" $name"
	[ "$failed" != " build" ] || break
done
[ -z "$failed" ] || { echo "arm64: these parts failed:$failed" && exit 1; }
