#!/bin/bash
# A service of the VM: runs each script that the host puts into /exchange, and notes its own clock there every second.
cd /exchange || exit
mkfifo /run/never-written
read -r boot </proc/sys/kernel/random/boot_id
while :; do
	read -r uptime _ </proc/uptime
	echo "$boot $uptime" >>clock
	if [ -e script ]; then
		mv script running
		(cd / && bash -e /exchange/running) >output 2>&1
		echo $? >status.new
		mv status.new status
	fi
	# A process for each sleep would be expensive in emulation.
	read -r -t 1 _ <>/run/never-written
done
