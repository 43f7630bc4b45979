#!/bin/sh
# make deb: puts a source tree together in build/deb and builds the packages there. usage: conf/packaging/debian/build.sh VERSION
set -eu
version=$1
cd "$(dirname "$0")/../../.."
tree=build/deb/pgregent-$version
rm -rf build/deb
conf/packaging/source-tree.sh "$tree"
mv "$tree/conf/packaging/debian" "$tree/debian"
rm "$tree/debian/build.sh"
for package in pgregent pgregent-patroni; do
	echo "#FILES# deb $package" | conf/packaging/expand.sh >"$tree/debian/$package.install"
done
for script in conf/packaging/debian/*.p*inst conf/packaging/debian/*.p*rm; do
	conf/packaging/expand.sh <"$script" >"$tree/debian/${script##*/}"
done
when=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
printf 'pgregent (%s) unstable; urgency=medium\n\n  * Built from the source tree.\n\n -- %s  %s\n' "$version" \
	"$(sed -n 's/^Maintainer: //p' conf/packaging/debian/control)" "$(date -R -d "@$when")" >"$tree/debian/changelog"

command -v dpkg-checkbuilddeps >/dev/null || tests/deps-install.sh dpkg-dev
# "dpkg-checkbuilddeps: error: Unmet build dependencies: debhelper-compat (= 13) libpq-dev"
missing=$(dpkg-checkbuilddeps "$tree/debian/control" 2>&1 | sed -n 's/.*Unmet build dependencies: //p' | sed 's/([^)]*)//g; s/debhelper-compat/debhelper/')
# shellcheck disable=SC2086
[ -z "$missing" ] || tests/deps-install.sh $missing
(cd "$tree" && dpkg-buildpackage -b -us -uc) >build/deb/log 2>&1 || {
	tail -n 30 build/deb/log >&2
	exit 1
}
ls build/deb/*.deb
