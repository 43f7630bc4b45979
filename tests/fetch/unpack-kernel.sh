#!/usr/bin/env bash
# usage: tests/fetch/unpack-kernel.sh DIR: Debian's kernel, the modules that tests/vm loads, and BusyBox; unpacked into DIR, not installed.
set -euo pipefail
modules=$(realpath "$(dirname "$0")/../vm/modules.txt")
dir=$(realpath -m "$1")
rm -rf "$dir"
mkdir -p "$dir/packages"
cd "$dir/packages"
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/^ *Depends: //p')
apt-get -q -o APT::Sandbox::User=root download busybox-static "$kernel" || {
	echo "could not download the kernel \"$kernel\": run apt-get update" >&2
	exit 1
}
dpkg-deb --fsys-tarfile busybox-static_*.deb | tar -xC "$dir" --wildcards --transform 's|.*/||' '*/bin/busybox'
mapfile -t patterns < <(sed 's|.*|*/&.ko*|' "$modules")
dpkg-deb --fsys-tarfile linux-image-*.deb | tar -xC "$dir" --wildcards --transform 's|.*/||' './boot/vmlinuz*' "${patterns[@]}"
mv "$dir"/vmlinuz* "$dir/kernel"
cd /
rm -rf "$dir/packages"
