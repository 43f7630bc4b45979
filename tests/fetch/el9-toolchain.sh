#!/usr/bin/env bash
# usage: tests/fetch/el9-toolchain.sh DIR: the compiler (DIR/cc) and the libraries (DIR/libs) of Enterprise Linux 9's versions. They come from
# conda-forge, except those of which only Debian 11 has a version that is old enough.
set -eu
dir=$(realpath -m "$1")
here=$(dirname "$(realpath "$0")")
command -v micromamba >/dev/null || { echo "micromamba is not installed, which unpacks packages of conda-forge" >&2; exit 1; }
rm -rf "$dir"
mkdir -p "$dir"
create() { micromamba create --yes --override-channels --channel conda-forge --prefix "$@" >"$dir.log" 2>&1 || { tail -n 20 "$dir.log" >&2 && false; }; }
create "$dir/cc" gcc_impl_linux-64=11 sysroot_linux-64=2.34
create "$dir/libs" libcurl=7.76.1 jansson=2.14 yaml=0.2.5 libpq=13 gnutls=3.7 c-ares=1.17.1
"$here/unpack-deb.sh" bullseye "$dir/debian" libmicrohttpd12 libmicrohttpd-dev libcap2 libcap-dev libcmocka0 libcmocka-dev >/dev/null
cp -r "$dir/debian/usr/include/." "$dir/libs/include"
for name in microhttpd cap cmocka; do
	find "$dir/debian" -name "lib$name.so.*" -exec cp -a {} "$dir/libs/lib" \;
	ln -s "$(basename "$(find "$dir/libs/lib" -type f -name "lib$name.so.*")")" "$dir/libs/lib/lib$name.so"
	printf 'Name: lib%s\nDescription: from Debian 11\nVersion: 0\nLibs: -l%s\n' $name $name >"$dir/libs/lib/pkgconfig/lib$name.pc"
done
rm -rf "$dir/debian"
# Tests give up root.
chmod -R a+rX "$dir/libs"
