#!/usr/bin/env bash
# Writes an image in the format of docker save, without Docker and without a download.
#   image.sh pause OUT.tar                 the process that holds the namespaces of a pod
#   image.sh agent OUT.tar BIN NAME...     the programs in BIN, with the servers that are installed here. It has the user, the layout and
#                                          the entry point of docker/Dockerfile
set -eu -o pipefail
tree=$(dirname "$(realpath "$0")")/../.. out=$(realpath -m "${2:?}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
install -d -m 755 "$root"

pack() { # configuration, then names
	tar -C "$root" --numeric-owner -cf "$work/layer.tar" .
	jq -n --argjson config "$1" --arg arch "$(dpkg --print-architecture)" --arg id "sha256:$(sha256sum "$work/layer.tar" | cut -c1-64)" \
		'{architecture: $arch, os: "linux", config: $config, rootfs: {type: "layers", diff_ids: [$id]}}' >"$work/config.json"
	jq -n '[{Config: "config.json", RepoTags: $ARGS.positional, Layers: ["layer.tar"]}]' --args "${@:2}" >"$work/manifest.json"
	tar -C "$work" -cf "$out" manifest.json config.json layer.tar
}

pause() {
	gcc -static -Os -x c -o "$root/pause" - <<-END
		#include <signal.h>
		#include <unistd.h>
		static void end(int s) { _exit(0); }
		int main(void) { signal(SIGTERM, end); for (;;) pause(); }
	END
	chmod 755 "$root/pause"
	pack '{"Entrypoint": ["/pause"], "User": "65535:65535"}' localhost/pause:1
}

agent() { # BIN, then names
	local bin=$1 major helpers others program
	major=$(ls /usr/lib/postgresql | sort -n | tail -n 1)
	mapfile -t helpers < <(find "$bin/" -maxdepth 1 -type f -perm -u+x -name 'pgregent-*')
	others=(/usr/bin/{openssl,curl,pgbackrest} /usr/sbin/pgbouncer)
	"$tree/tests/docker/installed.sh" "$bin"/pgregent{,ctl} "${helpers[@]}" "${others[@]}" | tar -C "$root" -x
	install -D -t "$root/usr/local/bin" "$bin"/pgregent{,ctl} "$tree/docker/patroni"
	install -D -t "$root/usr/local/lib/pgregent" "${helpers[@]}" "$tree"/docker/{backup,spilo-roles}
	for program in "${others[@]}"; do install -D "$program" "$root$program"; done
	install -D -m 644 /etc/ssl/openssl.cnf "$root/usr/lib/ssl/openssl.cnf"
	install -D -m 644 -t "$root/etc/ssl/certs" /etc/ssl/certs/ca-certificates.crt
	ln -s /etc/ssl/certs "$root/usr/lib/ssl/certs"
	ln -s /etc/ssl/certs/ca-certificates.crt "$root/usr/lib/ssl/cert.pem"
	cp "$tree/build/module/$major/pgregent_commits.so" "$root/usr/lib/postgresql/$major/lib/"
	ln -s pgregentctl "$root/usr/local/bin/patronictl"
	ln -s "/usr/lib/postgresql/$major/bin/psql" "$root/usr/bin/psql"
	cp "$tree/build/debs/extrausers/usr/lib/libnss_extrausers.so.2" "$root/usr/lib"
	sed -i -E 's/^(passwd|group):.*/& extrausers/' "$root/etc/nsswitch.conf"
	ln -s /run/users "$root/var/lib/extrausers"
	echo postgres:x:101:103::/home/postgres:/bin/bash >>"$root/etc/passwd"
	echo postgres:x:103: >>"$root/etc/group"
	install -d -o 101 -g 0 -m 775 "$root/home/postgres" "$root/home/postgres/pgdata"
	install -d -m 1777 "$root/run" "$root/run/postgresql" "$root/tmp"
	pack '{"Entrypoint": ["pgregent"], "WorkingDir": "/home/postgres", "Volumes": {"/home/postgres/pgdata": {}},
		"Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin", "PGVERSION='"$major"'", "PGREGENT_CONTAINER=1", "PGHOME=/home/postgres",
		"PGROOT=/home/postgres/pgdata/pgroot", "LANG=C.UTF-8"]}' "${@:2}"
}

case $1 in
pause | agent) "$1" "${@:3}" ;;
*) echo "unknown image $1: pause or agent is allowed" >&2 && exit 2 ;;
esac
