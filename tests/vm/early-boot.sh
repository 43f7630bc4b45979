#!/bin/busybox sh
# shellcheck shell=dash
# The first process of the VM: mounts its disk and the host's directories, and starts systemd.
set -e
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
while read -r module; do insmod "/$module".ko*; done </modules.txt
mount -t ext4 /dev/vda /disk
options=trans=virtio,version=9p2000.L,msize=262144
mount -t 9p -o $options,ro,cache=loose usr /disk/usr
mount -t 9p -o $options exchange /disk/exchange
mount --bind /disk/local /disk/usr/local
# The VM has no udev, whose rule would do this.
chown "$(grep ^postgres: /disk/etc/passwd | cut -d: -f3)" /dev/watchdog
exec switch_root /disk /lib/systemd/systemd
