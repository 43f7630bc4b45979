#!/usr/bin/env bash
# usage: tests/fetch/conda-postgres.sh DIR VERSION: a version of PostgreSQL (16, or 15.8) that no Debian suite has, from conda-forge, below DIR as
# Debian lays it out. DIR.unavailable: there was no network, or no micromamba.
set -eu
dir=$(realpath -m "$1")
major=$2
rm -rf "$dir" "$dir.unavailable"
mkdir -p "$(dirname "$dir")"
not_tested() {
	echo "$1: PostgreSQL $major will not be tested" | tee "$dir.unavailable" >&2
	exit 0
}
command -v micromamba >/dev/null || not_tested "micromamba is not installed, which unpacks packages of conda-forge"
if ! micromamba create --yes --quiet --prefix "$dir/env" --override-channels --channel conda-forge "postgresql=$major" >"$dir.log" 2>&1; then
	tail -n 20 "$dir.log" >&2
	grep -qiE 'could not resolve|failed to connect|connection (refused|timed out)|network is unreachable' "$dir.log" && not_tested "no network"
	exit 1
fi
mkdir -p "$dir/usr/lib/postgresql"
ln -s "$dir/env" "$dir/usr/lib/postgresql/$major"
# Tests give up root, and PostgreSQL's files may be read by everybody.
chmod -R a+rX "$dir"
"$dir/usr/lib/postgresql/$major/bin/postgres" --version | grep -qE " $major(\.|$)"
