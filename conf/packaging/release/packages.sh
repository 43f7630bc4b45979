#!/bin/sh
# Part of make release: builds all packages of one architecture into build/out. It unpacks files into /usr, so it must run only in a
# system of build/roots. usage: packages.sh VERSION ARCHITECTURE
set -eu
cd "$(dirname "$0")/../../.."
[ -e /needs/debian/control ] || { echo "$0 runs only in a system that make release has prepared" >&2 && exit 2; }
version=$1
export RELEASE_ARCH="$2"
native=$(dpkg --print-architecture)
mkdir -p build/out

majors=$(apt-cache pkgnames postgresql-server-dev- | sed -n 's/.*-\([0-9][0-9]*\)$/\1/p')
[ -n "$majors" ] || { echo "this suite has no package postgresql-server-dev-VERSION" >&2 && exit 1; }
apt-get -qy --no-install-recommends install "libkrb5-dev:$RELEASE_ARCH"
for major in $majors; do
	# The headers and PGXS are only unpacked, because their packages depend on LLVM and on programs of the target architecture.
	(cd /tmp && apt-get -q download "postgresql-server-dev-$major:$RELEASE_ARCH" "postgresql-client-$major:$RELEASE_ARCH")
	for file in /tmp/postgresql-*-"$major"_*.deb; do dpkg-deb -x "$file" /; done
	if [ "$RELEASE_ARCH" != "$native" ]; then
		# The pg_config of libpq-dev is a script with the paths of one version.
		export CROSS_PG_CONFIG=/tmp/pg_config
		sed -E "s,(postgresql/|PostgreSQL )[0-9]+,\1$major,g" /usr/bin/pg_config >$CROSS_PG_CONFIG
		chmod +x $CROSS_PG_CONFIG
	fi
	conf/packaging/debian-module/build.sh "$version" "$major"
done

if [ "$RELEASE_ARCH" = "$native" ]; then
	conf/packaging/debian/build.sh "$version"
	cp -r build/deb/*_all.deb "build/deb/pgregent-$version/build/release/man" build/out/
else
	MAN_PAGES=/man conf/packaging/debian/build.sh "$version"
fi
cat build/deb-module/log build/deb/log
cp build/deb*/*_"$RELEASE_ARCH".deb build/out/
