#!/usr/bin/env bash
# usage: tests/run/source-files.sh PATTERN...: the project's files that match, as git ls-files prints them. It also works in the tree of make dist.
cd "$(dirname "$0")/../.." || exit 1
[ ! -e .git ] || exec git ls-files "$@"
for pattern; do
	find . -path ./build -prune -o -type f -path "./$pattern" -printf '%P\n'
done | LC_ALL=C sort
