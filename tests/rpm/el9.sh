#!/usr/bin/env bash
# make el9-test: builds pgregent in build/el9 with the versions of Enterprise Linux 9 (gcc 11, the headers of glibc 2.34, libcurl 7.76,
# libmicrohttpd 0.9.72 and others) and without ZooKeeper's client. Warnings are errors. It then runs the tests that depend on these libraries,
# and checks all sources with clang. It needs root. K= chooses parts: "build unit integration clang".
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/deb/count.sh
chosen() { [[ " ${K:-$1} " == *" $1 "* ]]; }
tools=$PWD/build/debs/el9
build=build/el9
units=(test_http test_http_plain test_dns test_yaml)
integration=(api/test_api.py api/test_api_limits.py api/test_stream.py setup/test_three_commands.py)

finish() {
	rm -f "$said"
	echo "Enterprise Linux 9 and clang: $passed passed, $failed failed"
	[ -z "${RESULT_FILE:-}" ] || echo "$passed $failed" >>"$RESULT_FILE"
	exit $((failed > 0))
}
make_el9() {
	PKG_CONFIG_LIBDIR=$tools/libs/lib/pkgconfig make -s -j"$(nproc)" SAN=0 B=$build CC="$tools/cc/bin/x86_64-conda-linux-gnu-gcc" \
		OPT="-Werror -O0 -isystem $tools/libs/include" LINKOPT="-L$tools/libs/lib -Wl,--disable-new-dtags,-rpath,$tools/libs/lib" "$@"
}
loads_old() { ldd "$build/$1" | grep -q "$2.* => $tools/libs/"; }
# The start and --validate-config both fail, and name the missing library. The latter tries to reach the servers, so there is no network.
refuses() { # section of the configuration, then options
	local text
	text=$(PATRONI_CONFIGURATION="{scope: a, name: a, $1, restapi: {listen: '127.0.0.1:8008', connect_address: 'a:8008'}, postgresql: {
		listen: '127.0.0.1:5432', connect_address: 'a:5432', data_dir: $PWD/$build/data, authentication: {replication: {username: a}}}}" \
		timeout 60 unshare --net $build/pgregent "${@:2}" 2>&1)
	local status=$?
	echo "$text"
	[ $status -eq 1 ] && grep -q "^DCS ${1%%:*}: this pgregent was built without ZooKeeper's C client.* or use one of .*kubernetes, raft$" <<<"$text"
}

if chosen build; then
	check "the compiler and the libraries cannot be fetched" make -s build/debs/el9.ready
	[ "$failed" -eq 0 ] || finish
	check "the build fails" make_el9 -k all $build/tests/integration/tools/{apihost,dcstool,restload} "${units[@]/#/$build/tests/unit/}"
	check "the worker loads this machine's libcurl" loads_old pgregent-worker libcurl
	check "the REST API loads this machine's libmicrohttpd" loads_old pgregent-api libmicrohttpd
	for section in "zookeeper: {hosts: ['127.0.0.1:2181']}" "exhibitor: {hosts: [127.0.0.1], port: 8181}"; do
		check "the start does not explain $section" refuses "$section"
		check "--validate-config does not explain $section" refuses "$section" --validate-config --ignore-listen-port
	done
	check "ZOOKEEPER=1 does not ask for the header" eval 'make_el9 ZOOKEEPER=1 packages 2>&1 | grep "not installed: zookeeper.h"'
fi
if chosen unit; then
	for name in "${units[@]}"; do check "$name fails" "$build/tests/unit/$name"; done
fi
if chosen integration; then
	check "integration tests fail" env PGREGENT_BUILD="$PWD/$build" tests/run/integration.sh "" "${integration[@]/#/tests/integration/}"
fi
if chosen clang; then
	check "clang cannot be installed" tests/deps-install.sh clang
	check "clang warns" make -s -k -j"$(nproc)" SAN=0 CC=clang OPT=-Werror syntax
fi
finish
