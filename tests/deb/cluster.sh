#!/usr/bin/env bash
# shellcheck disable=SC2034 # for those who source this
# Sourced by what make deb-test runs in a system where pgregent is installed: members of one cluster, made and started as docs/reference/install.md
# says it, by systemd where it runs. $major is the version of PostgreSQL there.
# A list and no function: so $! is the number of the program that runs in the background.
as_postgres=(setpriv --reuid=postgres --regid=postgres --init-groups)
sql() { "${as_postgres[@]}" psql -XAtq -v ON_ERROR_STOP=1 -h /run/postgresql -p "${2:-5432}" -c "$1"; }
by_systemd() { [ -d /run/systemd/system ]; }
major=$(ls /usr/lib/postgresql | sort -V | tail -n 1)
# With the RPM packages, programs and data are where the PostgreSQL project's RPM packages have them.
data_home=/var/lib/postgresql
[ ! -d "/usr/pgsql-$major" ] || data_home=/var/lib/pgsql
store=http://10.0.0.1:2379

start_store() {
	if by_systemd; then
		printf 'ETCD_%s\n' "LISTEN_CLIENT_URLS=$store" "ADVERTISE_CLIENT_URLS=$store" LISTEN_PEER_URLS=http://10.0.0.1:2380 >/etc/default/etcd
		systemctl restart etcd
	else
		install -d -o postgres -g postgres /run/pgregent /run/postgresql
		"${as_postgres[@]}" etcd --data-dir /tmp/etcd --listen-client-urls $store --advertise-client-urls $store \
			--listen-peer-urls http://10.0.0.1:2380 >/tmp/etcd.log 2>&1 &
	fi
	ETCDCTL_API=3 within_s 30 etcdctl --endpoints $store endpoint health
}

# The sample with all that is marked "here" in it. Each member listens on ports of its own, since all have one address.
configure() { # name of the file, of the member, port of PostgreSQL, of the REST interface
	sed -e "s/^name: node1/name: $2/; s/:5432/:$3/; s/:8008/:$4/; s/hosts: .*/hosts: [10.0.0.1:2379]/; s/password: }/password: secret}/" \
		-e "s,postgresql/15/,postgresql/$major/,; s,\(pgsql.\)17/,\1$major/,; s,/pgregent\$,/$1," \
		/etc/pgregent/pgregent.yml.sample >"/etc/pgregent/$1.yml"
	chown postgres "/etc/pgregent/$1.yml"
	chmod 600 "/etc/pgregent/$1.yml"
}

unit_of() { if [ "$1" = pgregent ]; then echo pgregent.service; else echo "pgregent@$1.service"; fi; }
declare -A agent
start() { # name of the file: the agent that its unit starts
	local file words
	if by_systemd; then
		systemctl start "$(unit_of "$1")" || return 1
		agent[$1]=$(systemctl show -P MainPID "$(unit_of "$1")")
		return
	fi
	file=$(find /usr/lib/systemd /usr/local/lib/systemd -name "$(unit_of "$1" | sed 's/@.*\./@./')" 2>/dev/null)
	read -ra words < <(sed -n 's/^Environment=//p' "$file" | tr '\n' ' '; sed -n 's/^ExecStart=//p' "$file" | sed "s/%i/$1/")
	"${as_postgres[@]}" env RUNTIME_DIRECTORY=/run/pgregent "${words[@]}" >"/tmp/$1.log" 2>&1 &
	agent[$1]=$!
}
log_of() { if by_systemd; then journalctl -q --no-pager -u "$(unit_of "$1")"; else cat "/tmp/$1.log"; fi; }

has_role() { # member, its role and state in the list
	pgregentctl -c /etc/pgregent/pgregent.yml list -f tsv | awk -F '\t' -v m="$1" -v r="$2" -v s="$3" '$2 == m && $4 == r && $5 == s { found = 1 } END { exit !found }'
}
leads() { has_role "$1" Leader running; }
streams() { has_role "$1" Replica streaming; }
postmaster() { head -n 1 "$data_home/$major/$1/postmaster.pid"; }
