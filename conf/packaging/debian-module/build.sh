#!/bin/sh
# make deb-module: the package of the server module, in build/deb-module. usage: conf/packaging/debian-module/build.sh VERSION [MAJOR]
set -eu
cd "$(dirname "$0")/../../.."
version=$1
major=${2:-$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 -printf '%f\n' 2>/dev/null | sort -n | tail -n 1)}
case $major in
1[4-9] | [2-9][0-9]) ;;
*)
	echo "PG_MAJOR=$major: a major version of PostgreSQL from 14 on is needed" >&2
	exit 2
	;;
esac
name=postgresql-$major-pgregent
tree=build/deb-module/$name-$version
rm -rf "$tree" "build/deb-module/$name"_*
conf/packaging/source-tree.sh "$tree"
mkdir "$tree/debian"
cp -a conf/packaging/debian/copyright conf/packaging/debian/source "$tree/debian/"
for file in control rules; do
	sed "s/MAJOR/$major/g" "conf/packaging/debian-module/$file" >"$tree/debian/$file"
done
chmod +x "$tree/debian/rules"
conf/packaging/debian/build-tree.sh "$tree" "$name" "$version"
