#!/bin/sh
# make rpm: builds the binary packages and the source package in build/rpm. usage: conf/packaging/rpm/build.sh VERSION
#   ZOOKEEPER=1  with ZooKeeper's client
#   BUILT=DIR    nothing is compiled: the packages get the programs of DIR
set -eu
version=$1
cd "$(dirname "$0")/../../.."
top=$PWD/build/rpm
set -- --define "_topdir $top" --define "_rpmdir $top" --define "_srcrpmdir $top" --define '_build_name_fmt %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm'
[ "${ZOOKEEPER:-0}" = 0 ] || set -- "$@" --with zookeeper
if [ -n "${BUILT:-}" ]; then
	[ -x "$BUILT/pgregent" ] || { echo "BUILT=$BUILT: a directory with the programs is needed, such as build/release" >&2 && exit 1; }
	built=$(realpath "$BUILT")
	# make -o takes a file as it is. Their sources are elsewhere, so there can be no package of debug information.
	set -- "$@" --define "make_options B=$built $(find "$built" -maxdepth 1 -name 'pgregent*' -printf ' -o %p')" --define 'without_debug 1'
fi
# On Debian the build dependencies are installed by dpkg, of which rpm knows nothing. make then reports a missing library.
if [ -e /etc/debian_version ]; then
	tests/deps-install.sh rpm
	[ -n "${BUILT:-}" ] || tests/deps-install.sh --build
	set -- "$@" --nodeps --define 'without_debug 1'
fi
command -v rpmbuild >/dev/null || { echo "rpmbuild is not installed: dnf install rpm-build" >&2 && exit 1; }

rm -rf "$top"
mkdir -p "$top/SOURCES"
conf/packaging/source-tree.sh "$top/pgregent-$version"
tar -C "$top" --owner=0 --group=0 --remove-files -czf "$top/SOURCES/pgregent-$version.tar.gz" "pgregent-$version"
when=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
sed "s/@VERSION@/$version/; s/@DATE@/$(LC_ALL=C date -u -d "@$when" '+%a %b %d %Y')/; 1,2d" conf/packaging/rpm/pgregent.spec.in |
	conf/packaging/expand.sh | expand -t 4 >"$top/pgregent.spec"
rpmbuild -ba "$@" "$top/pgregent.spec" >"$top/log" 2>&1 || {
	tail -n 30 "$top/log" >&2
	exit 1
}
ls build/rpm/*.rpm
