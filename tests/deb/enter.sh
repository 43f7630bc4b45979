#!/usr/bin/env bash
# The first process of new namespaces: makes ROOT its only file system and executes a command there. What the machine's processes share,
# the kernel's settings first of all, can be read there and not be written. usage: enter.sh ROOT alone|network|systemd COMMAND...
#   alone     with a network of its own, which has the address of the sample configuration unless it has an eth0
#   network   with the machine's network, to install packages
#   systemd   as alone, and with what systemd needs as the first process: a control group, which is the root of all that it sees
set -e
mount --rbind "$1" "$1"
cd "$1"
how=$2
shift 2
mount -t proc proc proc
for part in sys sysrq-trigger irq bus fs; do
	[ -e proc/$part ] || continue
	mount --bind proc/$part proc/$part
	mount -o remount,bind,ro proc/$part
done
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom; do
	touch dev/$name
	mount --bind /dev/$name dev/$name
done
ln -s /proc/self/fd dev/fd
for place in run tmp dev/shm; do
	mkdir -p $place
	mount -t tmpfs -o mode=1777 tmpfs $place
done
chmod 755 run
if [ "$how" != network ]; then
	ip link set lo up
	ip link show eth0 >/dev/null 2>&1 || ip addr add 10.0.0.1/24 dev lo
fi
if [ "$how" = systemd ]; then
	mount -t sysfs sysfs sys
	mount -o remount,bind,ro sys
	mount -t cgroup2 cgroup2 sys/fs/cgroup
fi
pivot_root . mnt
cd /
umount -l mnt
if [ -w /proc/sys/kernel/core_pattern ]; then
	echo "the machine's settings could be written: nothing is started" >&2
	exit 1
fi
exec /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive RESULT_FILE=/debs/counts "$@"
