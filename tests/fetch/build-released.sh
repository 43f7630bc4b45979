#!/usr/bin/env bash
# usage: tests/fetch/build-released.sh COMMIT DIR [--optimize]: the tree of a released commit, built below DIR. DIR.unavailable: this copy
# of the repository does not have that commit.
set -eu
commit=$1
dir=$(realpath -m "$2")
rm -rf "$dir" "$dir.unavailable"
mkdir -p "$dir"
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "this copy of the repository does not have the commit" | tee "$dir.unavailable" >&2
	exit 0
fi
git archive "$commit" | tar -x -C "$dir"
# The variables of the make that calls this are for its own tree. Optimizing would take most of the time, and only a benchmark needs it.
opt=(OPT=-O0)
[ "${3:-}" != --optimize ] || opt=()
if ! env -u MAKEFLAGS -u MFLAGS -u MAKEOVERRIDES make --no-print-directory -C "$dir" -j"$(nproc)" SAN=0 COVERAGE=0 "${opt[@]}" all >"$dir.log" 2>&1; then
	tail -n 30 "$dir.log" >&2
	exit 1
fi
