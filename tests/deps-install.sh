#!/usr/bin/env bash
# Installs what building and testing need (Debian packages) when run as root; else says what is missing.
# usage: deps-install.sh [--build | --demo | --web | PACKAGE...]: less than all, what test-full adds, or the packages that are named
# With KEEP_POSTGRESQL=1 it installs nothing if apt would also upgrade or remove an installed PostgreSQL server.
set -u
build=(build-essential pkg-config libpq-dev libyaml-dev libjansson-dev libcurl4-openssl-dev libcap-dev
	libmicrohttpd-dev libgnutls28-dev nettle-dev libc-ares-dev libzookeeper-st-dev)
demo=(postgresql pgbouncer etcd-server openssl curl procps util-linux)
case ${1:-} in
--build) packages=("${build[@]}") ;;
--demo) packages=("${build[@]}" "${demo[@]}") ;;
--web) packages=(ansible-core python3-apt openssh-server apt-utils gnupg
	python3-psycopg python3-asyncpg python3-sqlalchemy python3-alembic python3-django ruby-activerecord ruby-pg libhikaricp-java
	chromium chromium-driver python3-selenium python3-jsonschema pg-activity fonts-dejavu-core prometheus haproxy locales postgresql-15-cron postgresql-15-wal2json) ;;
"")
	packages=("${build[@]}" "${demo[@]}" libcmocka-dev libfuse3-dev pgbackrest
		etcd-client python3 python3-pytest python3-pytest-xdist python3-psycopg2
		python3-yaml python3-urllib3 python3-dateutil python3-prettytable python3-click python3-psutil python3-dnspython python3-etcd
		libcap2-bin clang-format cppcheck shellcheck python3-flake8 groff-base iproute2 nftables strace ca-certificates
		e2fsprogs xfsprogs systemd)
	;;
*) packages=("$@") ;;
esac
missing=()
for p in "${packages[@]}"; do
	dpkg-query -W -f='${Status}' "$p" 2>/dev/null | grep -q 'ok installed' || missing+=("$p")
done
# The guide uses the setting output_plugin_libraries, which older minor versions lack.
if [ "${1:-}" = --web ] && dpkg --compare-versions "$(dpkg-query -W -f='${Version}' postgresql-15 2>/dev/null)" lt 15.20; then
	missing+=(postgresql-15)
fi
[ ${#missing[@]} -eq 0 ] && exit 0
if [ "$(id -u)" -ne 0 ]; then
	echo "missing Debian packages (install them as root): apt-get install ${missing[*]}" >&2
	exit 1
fi
echo "installing: ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
# Debian's packages start servers of their own; the tests want none of them.
policy=/usr/sbin/policy-rc.d
made_policy=
if [ ! -e $policy ]; then
	printf '#!/bin/sh\nexit 101\n' >$policy && chmod +x $policy && made_policy=1
fi
keeps_postgresql() {
	[ -n "${KEEP_POSTGRESQL:-}" ] || return 0
	local servers
	servers=$(apt-get install -s --no-install-recommends "${missing[@]}" | sed -nE 's/^(Inst|Remv) (postgresql-[0-9]+) \[.*/\2/p' | xargs)
	[ -n "$servers" ] || return 0
	echo "Nothing was installed: apt would also replace the installed server $servers."
	echo "Build on another machine, or run this when the server may be updated: apt-get install ${missing[*]}"
	return 1
}
log=$(mktemp)
if ! { apt-get update -q && keeps_postgresql && apt-get install -y -q --no-install-recommends "${missing[@]}"; } >"$log" 2>&1; then
	tail -n 30 "$log" >&2
	rc=1
fi
# The tests need only the program sshd, so this machine must not accept logins after its next boot.
[[ " ${missing[*]} " != *" openssh-server "* ]] || systemctl --quiet disable ssh.service ssh.socket
[ -n "$made_policy" ] && rm -f $policy
rm -f "$log"
exit ${rc:-0}
