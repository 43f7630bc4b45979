#!/usr/bin/env bash
# shellcheck disable=SC2154 # run.sh sets them
# Sourced by run.sh: README's three commands, with their options, on three hosts. Each is a copy of $root with its own systemd and network namespace.
declare -A network_of boot_of

new_network() { # name
	unshare -n sleep "$((3 * BOOT_LIMIT_S))" &
	network_of[$1]=$!
	within_s 10 eval "[ \"\$(cat /proc/$!/comm)\" = sleep ]"
}
ip_of() { nsenter -t "${network_of[$1]}" -n ip "${@:2}"; }
systemd_of() { pgrep -o -x systemd --ns "${network_of[$1]}" --nslist net; }
on() { # host, then a command
	timeout 120 nsenter -t "$(systemd_of "$1")" -a env -i PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8 "${@:2}" </dev/null
}
sql_on() { on "$1" runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 -c "$2"; }

make_host() { # number
	local name=node$1 disk=$dir/changes/node$1
	mkdir -p "$disk"/{files,work,root} &&
		mount -t overlay overlay -o "lowerdir=$root,upperdir=$disk/files,workdir=$disk/work" "$disk/root" || return 1
	echo "$name" >"$disk/root/etc/hostname"
	mount --bind "$dir/backups" "$disk/root/srv/backups" || return 1
	mkdir -p "$disk/root/etc/systemd/system/deb-test.service.d"
	printf '[Unit]\nWants=multi-user.target\n' >"$disk/root/etc/systemd/system/deb-test.service.d/boot.conf"
	new_network "$name" && ip_of switch link add "$name" type veth peer name eth0 netns "${network_of[$name]}" &&
		ip_of switch link set "$name" master switch && ip_of "$name" address add "10.0.0.$1/24" dev eth0 &&
		ip_of "$name" link set eth0 up && power_on "$name"
}
power_on() {
	ip_of switch link set "$1" up
	root=$dir/changes/$1/root network=${network_of[$1]} with_systemd /bin/sleep infinity >/dev/null &
	boot_of[$1]=$!
	within_s 60 eval "on $1 systemctl is-active --quiet multi-user.target"
}
# The link goes first, so that no peer gets a FIN or RST.
power_off() {
	ip_of switch link set "$1" down
	kill -KILL "$(systemd_of "$1")"
	wait "${boot_of[$1]}"
	unset "boot_of[$1]"
}

is_whole() { [ "$(on node1 pgregentctl list -f tsv | grep -cE 'Leader.running|Quorum Standby.streaming')" -eq 3 ]; }
all_vote() { [ "$(on node1 pgregent nodes | grep -c 'yes   runs')" -eq 3 ]; }
# As an application on another host: through the virtual IP and the pooler, with the host name verified.
insert_elsewhere() { # the lost host, a number
	on "node$((${1#node} % 3 + 1))" psql -XAtq -c "INSERT INTO t VALUES ($2)" "host=db.example.org hostaddr=10.0.0.10 port=6432 dbname=postgres \
		user=app password=secret connect_timeout=2 sslmode=verify-full sslrootcert=/var/lib/pgregent/pgregent/postgres-ca.crt"
}
has_backup() { on node1 pgregentctl backup list | grep -qE '[0-9]{8}-[0-9]{6}F'; }
move_node3() {
	on node3 systemctl stop pgregent && ip_of node3 address flush dev eth0 && ip_of node3 address add 10.0.0.33/24 dev eth0 &&
		on node3 pgregent move && within_s 120 is_whole && on node1 pgregentctl list | grep -q 10.0.0.33
}
three_commands() {
	local start=$SECONDS token
	token=$(on node1 pgregent init --vip 10.0.0.10 --hostname db.example.org --pooler --backup /srv/backups | grep -o 'pgr1[a-z0-9]*') &&
		on node2 pgregent join "$token" && on node3 pgregent join "$token" &&
		within_s 120 is_whole && took=$((SECONDS - start))
}
lose_each_host() {
	local n
	check "no table can be created" sql_on node1 "CREATE TABLE t AS SELECT 0 AS n; CREATE ROLE app LOGIN PASSWORD 'secret'; GRANT ALL ON t TO app"
	check "there is no first backup" within_s 120 has_backup
	for n in 1 2 3; do
		check "not all etcd members run" within_s 120 all_vote
		power_off "node$n"
		check "no write without node$n" within_s 120 insert_elsewhere "node$n" "$n"
		check "node$n does not boot again" power_on "node$n"
		check "node$n does not come back by itself" within_s 120 is_whole
	done
	check "rows are lost" within_s 30 eval '[ "$(sql_on node3 "SELECT count(DISTINCT n) FROM t")" = 4 ]'
	check "a node cannot change its address" move_node3
	check "status is not OK" within_s 120 on node1 pgregentctl status
}

three_hosts() {
	local name before=$failed took
	check "PgBouncer and pgBackRest cannot be installed" eval 'install_there pgbouncer pgbackrest && online systemctl --quiet disable pgbouncer'
	check "no repository can be made" eval 'online install -d -o postgres /srv/backups && cp -a "$root/srv/backups" "$dir/backups"'
	check "no bridge can be made" eval 'new_network switch && ip_of switch link add switch up type bridge'
	check "the hosts do not boot" eval 'make_host 1 && make_host 2 && make_host 3'
	[ "$failed" -ne "$before" ] || check "three commands make no cluster" three_commands
	if [ "$failed" -eq "$before" ]; then
		echo "three hosts: a leader and two streaming replicas $took s after pgregent init"
		lose_each_host
	fi
	for name in "${!boot_of[@]}"; do
		[ "$failed" -eq "$before" ] || on "$name" journalctl -q --no-pager -n 30 -u pgregent
		power_off "$name"
	done
	kill "${network_of[@]}"
}
