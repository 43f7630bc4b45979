#!/bin/sh
# Builds the packages of a prepared tree, beside that tree. usage, at the top of the source: conf/packaging/debian/build-tree.sh TREE NAME VERSION
# make release sets RELEASE_ARCH to the architecture of the packages, and provides the build dependencies itself.
set -eu
tree=$1
out=$(dirname "$tree")
when=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
printf '%s (%s) unstable; urgency=medium\n\n  * Built from the source tree.\n\n -- %s  %s\n' "$2" "$3" \
	"$(sed -n 's/^Maintainer: //p' conf/packaging/debian/control)" "$(date -R -d "@$when")" >"$tree/debian/changelog"

if [ -n "${RELEASE_ARCH:-}" ]; then
	set -- --host-arch "$RELEASE_ARCH" --no-check-builddeps
else
	set --
	command -v dpkg-checkbuilddeps >/dev/null || tests/deps-install.sh dpkg-dev
	# "dpkg-checkbuilddeps: error: Unmet build dependencies: debhelper-compat (= 13) libpq-dev"
	missing=$(dpkg-checkbuilddeps "$tree/debian/control" 2>&1 |
		sed -n 's/.*[Uu]nmet build dependencies: //p' | sed 's/([^)]*)//g; s/:native//g; s/debhelper-compat/debhelper/')
	# The server's headers require the same minor version of PostgreSQL, and this machine may run a database.
	# shellcheck disable=SC2086
	[ -z "$missing" ] || KEEP_POSTGRESQL=1 tests/deps-install.sh $missing
fi
(cd "$tree" && dpkg-buildpackage -b -us -uc "$@") >"$out/log" 2>&1 || {
	tail -n 30 "$out/log" >&2
	exit 1
}
ls "$out"/*.deb
