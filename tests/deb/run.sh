#!/usr/bin/env bash
# make deb-test: the packages as a user has them, in a clean Debian that debootstrap makes. Ends with "N passed, N failed";
# only build/roots stays. K= chooses parts: "life units setup hosts places migrate".
#   quick    the packages alone, on a copy of this machine's own system and without systemd: a part of make test-full
#   rpm      make rpm-test: the RPM packages on such a copy. They are compiled again, unless BUILT names a directory of programs
#   release  make release-test: the apt repository of make release, on each of its releases of Debian; K="install upgrade"
# PGREGENT_DEB_DIR: a directory that stays, with the clean system; the next run uses it again, and packages that are newer than all that they
# are made of.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
mode=${1:-all}
# What the machine cannot give is no failure of the quick part.
missing() {
	if [ "$mode" = quick ]; then
		echo "packages: skipped: $1"
		report "skip 1 packages: $1"
		exit 0
	fi
	echo "packages: $1: 0 passed, 1 failed"
	exit 1
}
[ "$(id -u)" -eq 0 ] || missing "a separate system for them needs root"
unshare -mpni --propagation private true 2>/dev/null || missing "namespaces cannot be made here"
# Every mount of the test is in a namespace of its own, and ends with it.
[ "${PGREGENT_DEB_INSIDE:-}" = $$ ] || PGREGENT_DEB_INSIDE=$$ exec unshare -m --propagation private "$0" "$@"

sum_file=${RESULT_FILE:-}
dir=$(mktemp -d /tmp/pgregent-deb.XXXXXX) || exit 1
export RESULT_FILE=$dir/counts
root=$dir/root
clean() {
	trap - EXIT INT TERM
	repository_done
	umount -l "$root" "$dir/changes" 2>/dev/null
	rm -rf --one-file-system "$dir"
}
trap clean EXIT
trap 'exit 130' INT TERM
mkdir "$root" "$dir/changes" "$dir/debs"
. tests/deb/count.sh
. tests/deb/system.sh
. tests/deb/hosts.sh
. tests/deb/repository.sh
. tests/rpm/packages.sh
finish() {
	rm -f "$said"
	[ -z "$sum_file" ] || echo "$passed $failed" >>"$sum_file"
	echo "packages: $passed passed, $failed failed"
	exit $((failed > 0))
}
need() { # as check, but nothing else can be tried without it
	local before=$failed
	check "$@"
	[ "$failed" -eq "$before" ] || finish
}
chosen() { [ "$mode" != quick ] && [[ " ${K:-$1} " == *" $1 "* ]]; }
part() { # what, then a command that runs one of the scripts in the system: its sum joins ours
	local what=$1 start=$SECONDS good bad
	shift
	"$@"
	if read -r good bad <"$root/debs/counts"; then
		passed=$((passed + good)) failed=$((failed + bad))
		echo "$what: $good passed, $bad failed in $((SECONDS - start)) s"
		rm "$root/debs/counts"
	else
		echo "packages: $what: the test itself ended early"
		failed=$((failed + 1))
	fi 2>/dev/null
}

# The same programs as a newer version, and one whose agent does not start.
repack() { # what the version gets, name of the file, the package if not that of make deb
	local new=$dir/new
	rm -rf "$new"
	dpkg-deb -R "${3:-$dir/debs/first.deb}" "$new" && sed -i "s/^Version: .*/&+$1/" "$new/DEBIAN/control" || return 1
	[ "$2" != broken ] || cp /bin/true "$new/usr/bin/pgregent"
	dpkg-deb -Znone -b "$new" "$dir/debs/$2.deb"
}
build() {
	local built
	built=$(ls build/deb/pgregent_*.deb 2>/dev/null)
	[ -n "${PGREGENT_DEB_DIR:-}" ] && [ -n "$built" ] &&
		[ -z "$(find LICENSE Makefile README.md api common conf ctl docs supervisor worker -newer "$built" -print -quit)" ] && return
	make --no-print-directory SAN=0 "$@" deb
}
need "iproute2 and procps cannot be installed" tests/deps-install.sh iproute2 procps
if [ "$mode" = release ]; then
	repository_test
	finish
fi
# Optimizing takes most of the time of a build.
if [ "$mode" != all ]; then need "make deb fails" build OPT="-O0 -U_FORTIFY_SOURCE"; else need "make deb fails" build; fi
cp build/deb/pgregent_*.deb "$dir/debs/first.deb"
cp build/deb/pgregent-patroni_*.deb "$dir/debs/names.deb"
if [ "$mode" = rpm ]; then
	rpm_build
	rpm_inspect
	base=/ rpm_life
	finish
fi
for version in "1 newer" "2 broken" "3 mended"; do
	# shellcheck disable=SC2086
	need "the package cannot be changed" repack $version
done

if [ "$mode" = quick ]; then
	base=/
	need "no copy of this system can be made" fresh
	# A machine for development has thousands of man pages, which would be read anew after each package.
	echo no-triggers >"$root/etc/dpkg/dpkg.cfg.d/deb-test"
	need "the package cannot be installed" online dpkg -i /debs/first.deb
	part "life of the package" alone bash /debs/life.sh
	rpm_build BUILT="$(echo build/deb/pgregent-*/build/release)"
	rpm_inspect
	# Nobody should install these.
	[ -n "${PGREGENT_DEB_DIR:-}" ] || rm -rf build/deb build/rpm
	finish
fi

need "debootstrap cannot be installed" tests/deps-install.sh debootstrap
base=${PGREGENT_DEB_DIR:-$dir}/system
if [ ! -d "$base" ]; then
	need "debootstrap fails" make_base "$base.new"
	mv "$base.new" "$base"
fi
if chosen life; then
	need "no copy of the clean system can be made" fresh
	need "the package cannot be installed with its dependencies" install_there /debs/first.deb
	part "life of the package" with_systemd bash /debs/life.sh
	# Last, and there: it brings 140 packages.
	check "lintian cannot be installed" install_there lintian
	check "lintian finds errors" online lintian --allow-root --fail-on error /debs/first.deb /debs/names.deb
fi
if chosen units; then
	need "no copy of the clean system can be made" fresh
	need "the package cannot be installed with its dependencies" install_there /debs/first.deb
	part "units" with_systemd bash /debs/units.sh
	# The system went down with an agent that ran.
	check "a shutdown does not stop PostgreSQL in order" eval 'online sh -c "/usr/lib/postgresql/*/bin/pg_controldata /var/lib/postgresql/*/shop" | grep -q "state: *shut down$"'
fi
if chosen setup; then
	need "no copy of the clean system can be made" fresh
	need "the package cannot be installed with its dependencies" install_there /debs/first.deb
	part "init, join and leave" with_systemd bash /debs/setup.sh
fi
if chosen hosts; then
	need "no copy of the clean system can be made" fresh
	need "the package cannot be installed with its dependencies" install_there /debs/first.deb
	three_hosts
fi
if chosen places; then
	# A git URL, and then what docs/reference/install.md has to be typed in a clean Debian; optimizing would take most of the time.
	from_source=$(awk '/^## / { here = /From source/ } here && /^    / { print; found = 1 } here && found && /^$/ { exit }' docs/reference/install.md)
	need "docs/reference/install.md does not say how to build" grep -q 'make install' <<<"$from_source"
	libraries=$(tr '\n' ' ' <docs/reference/install.md | sed -n 's/.*needs the libraries without `-dev`: `\([^`]*\)`.*/\1/p')
	need "docs/reference/install.md does not name the libraries" grep -q libpq5 <<<"$libraries"
	need "no copy of the clean system can be made" fresh
	need "git is not installed here" tests/deps-install.sh git
	need "no repository can be made of the tree" offer_source
	need "git cannot be installed" install_there git
	need "the tree cannot be cloned" online timeout 60 git clone -q file:///srv/pgregent.git /root/pgregent
	need "git cannot be removed" online apt-get -qy purge --autoremove git
	echo 'APT::Get::Assume-Yes "true";' >"$root/etc/apt/apt.conf.d/deb-test"
	start=$SECONDS
	need "building from source fails" online timeout -k 5 900 env MAKEFLAGS="-j$(nproc) -- OPT=-O0\\ -U_FORTIFY_SOURCE" \
		sh -ec "cd /root/pgregent; $from_source"
	echo "building from source took $((SECONDS - start)) s"
	need "make install DESTDIR= fails" online timeout 60 make -C /root/pgregent install DESTDIR=/placed
	need "what was installed cannot be kept" mv "$root/placed" "$dir/placed"
	rm -rf "$root/root/pgregent" "$root/srv/pgregent.git"
	part "installed from a git URL" with_systemd bash /debs/place.sh /usr/local

	need "no copy of the clean system can be made" fresh
	# shellcheck disable=SC2086
	need "the libraries cannot be installed" install_there $libraries
	need "what was installed elsewhere cannot be copied" cp -r "$dir/placed/." "$root/"
	part "installed with DESTDIR=" with_systemd bash /debs/place.sh /usr/local

	need "no copy of the clean system can be made" fresh
	need "the package cannot be installed with its dependencies" install_there /debs/first.deb
	part "installed from the package" with_systemd bash /debs/place.sh /usr
fi
if chosen migrate; then
	need "no copy of the clean system can be made" fresh
	need "Patroni and the package cannot be installed together" install_there patroni iproute2 /debs/first.deb
	part "from patroni.service and back" with_systemd bash /debs/migrate.sh
fi
finish
