#!/usr/bin/env bash
# Sourced at the top of the source, by make release and by tests: clean Debian systems in build/roots, and ways to run a command in the
# system $root. Every mount is made in the command's own namespace, so build/roots can be removed like any directory.
ROOTS=$PWD/build/roots
# shellcheck disable=SC2034 # for those who source this
declare -A DEBIAN_NUMBER=([bookworm]=12 [trixie]=13)
: "${SUITES:=bookworm trixie}" "${ARCHITECTURES:=amd64 arm64}"

# There is no standard input, so a prompt fails at once instead of waiting.
online() { unshare -mpf --kill-child tests/deb/enter.sh "$root" network "$@" </dev/null; }
alone() { unshare -mpnif --kill-child tests/deb/enter.sh "$root" alone "$@" </dev/null; }
install_there() { online sh -c 'apt-get -q update && apt-get -qy --no-install-recommends install "$@"' sh "$@"; }

# An installation starts no service there, and host names resolve as they do here.
quiet_installation() { # directory of the system
	printf '#!/bin/sh\nexit 101\n' >"$1/usr/sbin/policy-rc.d" && chmod 755 "$1/usr/sbin/policy-rc.d" || return 1
	rm -f "$1/etc/resolv.conf" && cat /etc/resolv.conf >"$1/etc/resolv.conf" && cat /etc/hosts >"$1/etc/hosts"
}

copy_minimal_root() { # suite, directory
	local minimal=$ROOTS/$1 mirror
	if [ ! -d "$minimal" ]; then
		tests/deps-install.sh debootstrap debian-archive-keyring || return 1
		mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Created-By: Packages' 'Component: main' | grep -E '/debian/?$' | sed -n 1p)
		[ -n "$mirror" ] || { echo "apt has no source with Debian's packages" >&2 && return 1; }
		rm -rf "$minimal.new" && mkdir -p "$ROOTS" &&
			unshare -m debootstrap --force-check-gpg --variant=minbase "$1" "$minimal.new" "$mirror" && mv "$minimal.new" "$minimal" || return 1
	fi
	rm -rf "$2" && cp -a "$minimal" "$2" && quiet_installation "$2" || return 1
	# These systems can be made again, and have no reader of man pages or of translations.
	printf '%s\n' force-unsafe-io >"$2/etc/dpkg/dpkg.cfg.d/pgr-roots"
	echo 'Acquire::Languages "none"; Acquire::Retries "3";' >"$2/etc/apt/apt.conf.d/pgr-roots"
	root=$2 online sh -c 'echo "man-db man-db/auto-update boolean false" | debconf-set-selections'
}

# Sets $root to an up-to-date system with the build dependencies, and with the cross compiler for a foreign architecture. Each
# architecture has its own system, because libpq-dev can be installed for only one.
open_build_root() { # suite, architecture
	root=$ROOTS/$1-$2
	[ -d "$root" ] || { copy_minimal_root "$1" "$root.new" && mv "$root.new" "$root"; } || return 1
	quiet_installation "$root" && install -D -m 644 conf/packaging/debian/control "$root/needs/debian/control" || return 1
	online sh -ec 'dpkg --configure -a
		[ "$1" = "$(dpkg --print-architecture)" ] || { dpkg --add-architecture "$1"; cross=--host-architecture=$1; }
		apt-get -q --error-on=any update
		apt-get -qy upgrade
		apt-get -qy --no-install-recommends $cross build-dep /needs
		[ -z "$cross" ] || apt-get -qy --no-install-recommends install "libc6-dev:$1" "gcc-$(dpkg-architecture -A "$1" -q DEB_TARGET_GNU_TYPE | tr _ -)"
		apt-get clean' sh "$2"
}
