#!/usr/bin/env bash
# make release: builds the packages in a clean system for each suite and architecture, and writes a signed apt repository.
# usage: KEY=ID conf/packaging/release/build.sh VERSION OUT. docs/reference/install.md describes the variables.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. conf/packaging/release/roots.sh
version=$1 out=$2
work=build/packages
native=$(dpkg --print-architecture)
umask 022

refuse() { echo "make release: $*" >&2 && exit 2; }
check_arguments() {
	local name
	[ -n "${KEY:-}" ] || refuse "KEY is not set: name the key that signs the repository, one of gpg --list-secret-keys"
	for name in $SUITES; do
		[ -n "${DEBIAN_NUMBER[$name]:-}" ] || refuse "SUITES=$SUITES: bookworm and trixie are allowed"
	done
	for name in $ARCHITECTURES; do
		[[ $name =~ ^(amd64|arm64)$ ]] || refuse "ARCHITECTURES=$ARCHITECTURES: amd64 and arm64 are allowed"
	done
	[[ " $ARCHITECTURES " == *" $native "* ]] || refuse "ARCHITECTURES=$ARCHITECTURES: $native is needed too, because that build writes the man pages"
	unshare -mpnif true 2>/dev/null || refuse "could not create namespaces: run it as root, and in a container with --privileged"
	tests/deps-install.sh apt-utils gnupg iproute2
	# Users trust every key that is exported, so a name must not match a second one.
	fingerprint=$(gpg --with-colons --list-secret-keys -- "$KEY" 2>/dev/null | awk -F : 'last == "sec" { print $10 } { last = $1 }') || true
	[ "$(wc -w <<<"$fingerprint")" -eq 1 ] ||
		refuse "KEY=$KEY matches $(wc -w <<<"$fingerprint") secret keys: name exactly one of gpg --list-secret-keys"
	gpg --local-user "$fingerprint" --clearsign <<<test >/dev/null || refuse "KEY=$KEY: gpg could not sign with this key"
}

build_packages() { # suite, architecture, directory for the result
	open_build_root "$1" "$2" && rm -rf "$root/src" "$root/man" "$3" && cp -a $work/source "$root/src" || return 1
	[ "$2" = "$native" ] || cp -r "$work/$1-$native/man" "$root/man" || return 1
	# The suffix lets an upgrade from Debian 12 to 13 replace the packages.
	online env DEB_BUILD_OPTIONS="${DEB_BUILD_OPTIONS:-}" SOURCE_DATE_EPOCH="$when" \
		/src/conf/packaging/release/packages.sh "$version+deb${DEBIAN_NUMBER[$1]}" "$2" &&
		mv "$root/src/build/out" "$3" && rm -rf "$root/src"
}

# Everybody can read the packages, and an edited example, such as the inventory, may have passwords.
check_source() {
	local changed
	[ -e .git ] || return 0
	changed=$(cd $work/source && git --no-optional-locks -C "$OLDPWD" status --short --untracked-files=all -- *)
	[ -z "$changed" ] || refuse "these changes would be published, but are not committed. Commit them, or move them away:"$'\n'"$changed"
}

check_arguments
mkdir -p $work
exec 9>$work/lock
flock -n 9 || refuse "another run uses $work"
# All builds get the same copy, even if the tree is edited meanwhile.
rm -rf $work/source
conf/packaging/source-tree.sh $work/source
check_source
when=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
inputs="$version ${DEB_BUILD_OPTIONS:-} $(tar -C $work/source --sort=name --mtime=@0 -c . | sha256sum)"

rm -rf "$out.new"
for suite in $SUITES; do
	mkdir -p "$out.new/pool/$suite"
	for architecture in $native ${ARCHITECTURES//$native/}; do
		result=$work/$suite-$architecture
		if [ "$(cat "$result/inputs" 2>/dev/null)" != "$inputs" ]; then
			echo "building for $suite on $architecture; the log is $result.log"
			build_packages "$suite" "$architecture" "$result" >"$result.log" 2>&1 || { tail -n 40 "$result.log" >&2 && exit 1; }
			echo "$inputs" >"$result/inputs"
		fi
		cp "$result"/*.deb "$out.new/pool/$suite/"
	done
done
conf/packaging/release/repository.sh "$out.new" "$fingerprint" "$ARCHITECTURES" 9>&-
rm -rf "$out"
mv "$out.new" "$out"
echo "$out has $(find "$out" -name '*.deb' | wc -l) packages, signed with $fingerprint"
