#!/usr/bin/env bash
# usage: tests/fetch/build-clients.sh DIR: Debian's JDBC driver and node-postgres below DIR, not installed, and the compiled clients of
# tests/integration/drivers. It installs a JDK and Node.js if the machine has none. DIR.unavailable: there was no network.
set -eu
dir=$(realpath -m "$1")
here=$(dirname "$(realpath "$0")")
clients=$here/../integration/drivers
unpack() { # directory, suite, packages
	"$here/unpack-program.sh" "$@"
	[ -e "$1.unavailable" ] || return 0
	echo "no network: the drivers are not there and will not be tested" >"$dir.unavailable"
	exit 0
}
unpack "$dir" trixie libpostgresql-jdbc-java node-pg node-split2 node-xtend
command -v javac >/dev/null || "$here/../deps-install.sh" default-jdk-headless
command -v node >/dev/null || "$here/../deps-install.sh" nodejs
javac -d "$dir" "$clients/Client.java"

# No stable Debian has version 5 of pgx. Its suite also has a compiler that is new enough, to which golang-go only links.
go=$dir/go
unpack "$go" forky golang-go
version=$(readlink "$go/usr/bin/go" | grep -oE '[0-9]+\.[0-9]+')
unpack "$go" forky "golang-$version"-{go,src} golang-github-jackc-{pgx-v5,pgpassfile,pgservicefile,puddle-v2}-dev golang-golang-x-{sync,text}-dev
GOROOT=$go/usr/lib/go-$version GOPATH=$go/usr/share/gocode GOCACHE=$go/cache GO111MODULE=off GOTOOLCHAIN=local GOFLAGS='' CGO_ENABLED=0 \
	"$go/usr/lib/go-$version/bin/go" build -o "$dir/pgx-client" "$clients/client.go"
rm -rf "$go" "$go.log"
