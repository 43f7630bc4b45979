#!/usr/bin/env bash
# shellcheck disable=SC2154 # run.sh sets them
# Sourced by run.sh: a clean Debian, copies of it that forget what happened in them, and ways to run something there. The copies
# are below $dir, in a mount namespace of the test's own.

. conf/packaging/release/roots.sh

make_base() { # directory, suite: gets that release of Debian, or this machine's, with PostgreSQL, etcd and systemd
	copy_minimal_root "${2:-$(. /etc/os-release && echo "$VERSION_CODENAME")}" "$1" || return 1
	# The settings of docs/reference/install.md, so that PostgreSQL's package makes no server of its own.
	root=$1 install_there postgresql-common && sed -i 's/^#*create_main_cluster.*/create_main_cluster = false/' "$1/etc/postgresql-common/createcluster.conf" &&
		root=$1 install_there postgresql etcd-server etcd-client systemd systemd-sysv
}

# $root is the system in $base again, as if nothing had been done in it.
fresh() {
	if mountpoint -q "$root"; then umount -l "$root" "$dir/changes"; fi
	mount -t tmpfs tmpfs "$dir/changes" && mkdir "$dir/changes/files" "$dir/changes/work" &&
		mount -t overlay overlay -o "lowerdir=$base,upperdir=$dir/changes/files,workdir=$dir/changes/work" "$root" &&
		quiet_installation "$root" && cp -r "$dir/debs" "$root/" && cp tests/deb/*.sh "$root/debs/" &&
		note_earlier_files
}

# A copy of this machine may already have files with our name, such as this source tree. A purge is not expected to remove those.
note_earlier_files() {
	(cd "$root" && find etc usr var opt -name '*pgregent*' -printf '/%p\n') >"$root/debs/earlier-files"
}

# The tree as it is here, in a repository that can be cloned there.
offer_source() {
	local git=(git "--git-dir=$root/srv/pgregent.git" --work-tree=.)
	git init -q --bare "$root/srv/pgregent.git" && "${git[@]}" add -A &&
		"${git[@]}" -c user.name=test -c user.email=test@pgregent.invalid -c commit.gpgsign=false commit -qm "What is tested"
}

# systemd is the first process there. It runs the command as a unit, and ends with it. $network, if set, is a process whose network it gets.
BOOT_LIMIT_S=600
with_systemd() {
	local group status own_network=(unshare -n)
	[ -z "${network:-}" ] || own_network=(nsenter -t "$network" -n)
	# Not below the memory or processor groups of the machine: this one only says which process belongs to which unit.
	group=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)$(sed -n 's/^0:://p' /proc/self/cgroup)/pgregent-deb.$BASHPID
	mkdir "$group" || return 1
	rm "$root/usr/sbin/policy-rc.d"
	cat >"$root/etc/systemd/system/deb-test.service" <<-END
		[Unit]
		SuccessAction=exit
		FailureAction=exit
		[Service]
		Type=oneshot
		Environment=RESULT_FILE=/debs/counts HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive
		ExecStart=$*
		StandardOutput=file:/debs/said
		StandardError=inherit
	END
	(
		echo "$BASHPID" >"$group/cgroup.procs"
		# It has no business with the clock, modules, devices or the kernel's log.
		exec timeout -k 5 $BOOT_LIMIT_S "${own_network[@]}" unshare -mpiuCf --kill-child tests/deb/enter.sh "$root" systemd container=pgregent \
			setpriv --bounding-set -sys_time,-sys_module,-sys_boot,-sys_rawio,-mknod,-syslog,-audit_control,-audit_read,-mac_admin \
			/lib/systemd/systemd --unit=deb-test.service --log-target=null
	) >"$dir/console" 2>&1 </dev/null
	status=$?
	find "$group" -depth -type d -exec rmdir {} +
	quiet_installation "$root"
	cat "$root/debs/said" 2>/dev/null || tail -n 15 "$dir/console"
	return $status
}
