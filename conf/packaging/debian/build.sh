#!/bin/sh
# make deb: puts a source tree together in build/deb and builds the packages there. usage: conf/packaging/debian/build.sh VERSION
set -eu
version=$1
cd "$(dirname "$0")/../../.."
tree=build/deb/pgregent-$version
rm -rf build/deb
conf/packaging/source-tree.sh "$tree"
mv "$tree/conf/packaging/debian" "$tree/debian"
rm "$tree"/debian/build*.sh
for package in pgregent pgregent-patroni; do
	echo "#FILES# deb $package" | conf/packaging/expand.sh >"$tree/debian/$package.install"
done
for script in conf/packaging/debian/*.p*inst conf/packaging/debian/*.p*rm; do
	conf/packaging/expand.sh <"$script" >"$tree/debian/${script##*/}"
done
conf/packaging/debian/build-tree.sh "$tree" pgregent "$version"
