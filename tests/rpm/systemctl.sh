#!/bin/sh
# Prints what the scripts of the RPM ask of systemd, with a systemctl that only records its arguments. It runs in the test's private root.
set -e
mkdir -p /run/systemd/system
printf '#!/bin/sh\necho "systemctl $*" >>/tmp/calls\n' >/tmp/systemctl
chmod 755 /tmp/systemctl
[ -e /usr/bin/systemctl ] || touch /usr/bin/systemctl
mount --bind /tmp/systemctl /usr/bin/systemctl
for step in "-i /debs/first.rpm" "-U /debs/newer.rpm" "-e pgregent"; do
	echo "rpm $step" >>/tmp/calls
	# shellcheck disable=SC2086
	rpm --nodeps $step >/tmp/said 2>&1 || cat /tmp/said
done
cat /tmp/calls
