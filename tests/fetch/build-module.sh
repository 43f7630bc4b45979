#!/usr/bin/env bash
# usage: tests/fetch/build-module.sh MAJOR: make module, with warnings as errors, for a PostgreSQL that is installed or below build/debs.
set -eu
cd "$(dirname "$0")/../.."
major=$1
pg_config=/usr/lib/postgresql/$major/bin/pg_config
[ -x "$pg_config" ] || pg_config=$PWD/build/debs/pg$major$pg_config
headers=$PWD/build/debs/headers$major/usr/include
options=()
[ ! -d "$headers" ] || options=(includedir_server="$headers/postgresql/$major/server")
# The flags that PGXS remembers are those of the compiler that built that server, and this one may not know them.
MAKEFLAGS='' make --no-print-directory module PG_CONFIG="$pg_config" "${options[@]}" CC=cc LDFLAGS= \
	CFLAGS="-O2 -g -fPIC -fno-strict-aliasing -fwrapv -Wall -Wmissing-prototypes -Werror -isystem $headers/mit-krb5 -isystem $headers"
