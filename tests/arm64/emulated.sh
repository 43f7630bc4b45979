#!/usr/bin/env bash
# Runs a command where the kernel executes arm64 programs with QEMU. The registration belongs to a new user namespace, so the machine's own
# stays as it is. That needs root and Linux 6.7. usage: emulated.sh QEMU COMMAND...
set -eu
. "$(dirname "$0")/../deb/count.sh"
# shellcheck disable=SC2154 # count.sh sets it
rm "$said"
case $1 in
--unmapped)
	within_s 30 grep -q . /proc/self/uid_map || { echo "the user namespace got no user IDs within 30 s" >&2 && exit 1; }
	# Only a program that starts after the mapping has root's capabilities.
	exec unshare --mount --net "$0" --mapped "${@:2}"
	;;
--mapped)
	mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc ||
		{ echo "could not mount binfmt_misc in a user namespace: that needs Linux 6.7, and this is $(uname -r)" >&2 && exit 1; }
	# This matches the ELF header of an executable for AArch64. The flag P preserves argv[0], and F opens QEMU now.
	magic='\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00'
	mask='\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff'
	echo ":arm64:M::$magic:$mask:$(realpath "$2"):PF" >/proc/sys/fs/binfmt_misc/register
	ip link set lo up
	exec "${@:3}"
	;;
*)
	# The tests change to other users, and only a process outside of the namespace may map more than one.
	has_left() { [ "$(readlink /proc/$$/ns/user)" != "$(readlink /proc/self/ns/user)" ]; }
	(within_s 30 has_left && echo '0 0 65536' >/proc/$$/gid_map && echo '0 0 65536' >/proc/$$/uid_map) &
	exec unshare --user "$0" --unmapped "$@"
	;;
esac
