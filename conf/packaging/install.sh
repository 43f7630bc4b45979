#!/bin/sh
# Part of `make install`: all that is no program, from the variables of the Makefile. usage: conf/packaging/install.sh PAGES, the directory with the
# man pages.
set -eu
pages=$1
cd "$(dirname "$0")/../.."
share=$DESTDIR$PREFIX/share
put() { # file, where to, name there
	install -d "$2"
	install -m 644 "$1" "$2/${3:-${1##*/}}"
}

# An existing file is somebody's own.
sample=$DESTDIR$SYSCONFDIR/pgregent/pgregent.yml.sample
if [ ! -e "$sample" ]; then
	# An ordinary user may install below PREFIX without the right to write to /etc.
	nearest=${sample%/*}
	while [ ! -e "$nearest" ]; do nearest=$(dirname "$nearest"); done
	if [ -w "$nearest" ]; then
		[ -d "${sample%/*}" ] || install -d "${sample%/*}"
		install -m 644 conf/pgregent.yml.sample "$sample"
	else
		echo "note: $nearest is not writable, so the sample configuration is only in $share/doc/pgregent/conf;" \
			"SYSCONFDIR=DIR names another place" >&2
	fi
fi

exemption=$DESTDIR$SYSCONFDIR/needrestart/conf.d
if [ -w "$DESTDIR$SYSCONFDIR" ] && [ ! -e "$exemption/pgregent.conf" ]; then
	put conf/packaging/needrestart.conf "$exemption" pgregent.conf
fi

unit() { sed "s,/usr/local/bin,$PREFIX/bin,; s,/etc/pgregent,$SYSCONFDIR/pgregent," "conf/packaging/$1.service"; }
install -d "$DESTDIR$UNITDIR"
unit pgregent >"$DESTDIR$UNITDIR/pgregent.service"
# One for each further agent of a node: pgregent@NAME reads NAME.yml.
unit pgregent | sed 's,pgregent\.yml,%i.yml,; s,^Description=pgregent,&: %i,' >"$DESTDIR$UNITDIR/pgregent@.service"
unit pgregent-witness >"$DESTDIR$UNITDIR/pgregent-witness.service"
chmod 644 "$DESTDIR$UNITDIR/pgregent-witness.service" "$DESTDIR$UNITDIR/pgregent.service" "$DESTDIR$UNITDIR/pgregent@.service"
for file in conf/packaging/pgregent-journal*; do put "$file" "$DESTDIR$UNITDIR"; done

# The packages set MAN_SUFFIX=.gz: their own tools would not rename a link to a page of another package.
suffix=${MAN_SUFFIX:-}
for page in "$pages"/*.[158]; do
	put "$page" "$share/man/man${page##*.}"
	[ -z "$suffix" ] || gzip -9nf -S "$suffix" "$share/man/man${page##*.}/${page##*/}"
done
put conf/packaging/completion.bash "$share/bash-completion/completions" pgregentctl
put conf/packaging/completion.zsh "$DESTDIR$ZSHDIR" _pgregentctl
for page in README.md CHANGELOG.md CONTRIBUTING.md; do put "$page" "$share/doc/pgregent"; done
for page in docs/*.md docs/*/*; do put "$page" "$share/doc/pgregent/${page%/*}"; done
# The examples that the manual names, where it says.
for file in conf/haproxy.cfg conf/keepalived.conf conf/pgbouncer.ini conf/pgregent.yml.sample conf/grafana/* conf/prometheus/* \
	docker/kubernetes/*.yaml docker/kubernetes/chart/*.* docker/kubernetes/chart/templates/* \
	conf/ansible/cluster.yml conf/ansible/inventory.yml conf/ansible/update.yml conf/ansible/roles/pgregent/*/*.yml; do
	put "$file" "$share/doc/pgregent/${file%/*}"
done

# What tools expect of Patroni. One of them reads the first line of patronictl and calls its interpreter, so it must be a script; the
# link that it goes through keeps the name in what the tool says.
if [ "$COMPAT" = 1 ]; then
	bin=$DESTDIR$PREFIX/bin
	ln -sf pgregent "$bin/patroni"
	ln -sf ../../bin/pgregentctl "$DESTDIR$PREFIX/lib/pgregent/patronictl"
	rm -f "$bin/patronictl"
	printf '#!/bin/sh\nexec %s/lib/pgregent/patronictl "$@"\n' "$PREFIX" >"$bin/patronictl"
	chmod 755 "$bin/patronictl"
	ln -sf pgregent.service "$DESTDIR$UNITDIR/patroni.service"
	ln -sf pgregent@.service "$DESTDIR$UNITDIR/patroni@.service"
	ln -sf pgregentctl "$share/bash-completion/completions/patronictl"
	ln -sf "pgregent.8$suffix" "$share/man/man8/patroni.8$suffix"
	ln -sf "pgregentctl.1$suffix" "$share/man/man1/patronictl.1$suffix"
fi
