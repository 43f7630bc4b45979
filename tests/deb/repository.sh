#!/usr/bin/env bash
# shellcheck disable=SC2154 # run.sh sets them
# Sourced by run.sh: the repository of make release, signed with a key of the test's own, and served on loopback to the real apt.
EARLIER_COMMIT=0e334254
EARLIER_DEB=build/packages/$EARLIER_COMMIT.deb
web_server=

repository_done() {
	stop_web_server
	[ ! -d "$dir/gnupg" ] || gpgconf --homedir "$dir/gnupg" --kill all
}
stop_web_server() {
	[ -z "$web_server" ] || kill "$web_server"
	web_server=
}
# Serves the repository, and adds it to the sources of $root as the manual does.
serve() { # suite, then a command that gives the server another network
	local port
	stop_web_server
	: >"$dir/web.log"
	"${@:2}" /usr/bin/python3 -u -m http.server --bind 127.0.0.1 --directory "$dir/repository" 0 >"$dir/web.log" 2>&1 &
	web_server=$!
	within_s 60 grep -q ' port ' "$dir/web.log" || return 1
	port=$(sed -n 's/.* port \([0-9]*\) .*/\1/p' "$dir/web.log")
	cp "$dir/repository/pgregent.asc" "$root/etc/apt/keyrings/test.asc" &&
		echo "deb [signed-by=/etc/apt/keyrings/test.asc] http://127.0.0.1:$port $1 main" >"$root/etc/apt/sources.list.d/test.list"
}

new_key() { gpg --batch --passphrase '' --quick-generate-key "$1@pgregent.invalid" ed25519 sign never; }
release() { env KEY=release@pgregent.invalid "$@" conf/packaging/release/build.sh "$VERSION" "$dir/repository"; }
fails_with() { # pattern, then a command
	local text status
	text=$("${@:2}" 2>&1)
	status=$?
	echo "$text"
	[ $status -ne 0 ] && grep -qE "$1" <<<"$text"
}
checksums_hold() (
	cd "$dir/repository" && gpg --verify SHA256SUMS.asc SHA256SUMS && sha256sum --quiet -c SHA256SUMS &&
		[ "$(find . -type f ! -name 'SHA256SUMS*' | wc -l)" -eq "$(wc -l <SHA256SUMS)" ]
)
has_programs_for() { # suite, architecture
	local -A machine=([amd64]=X86-64 [arm64]=AArch64)
	local file usr=$dir/unpacked/usr
	rm -rf "$dir/unpacked"
	for file in "$dir/repository/pool/$1"/*pgregent_*_"$2".deb; do dpkg-deb -x "$file" "$dir/unpacked" || return 1; done
	for file in "$usr"/bin/* "$usr"/lib/pgregent/* "$usr"/lib/postgresql/*/lib/pgregent_commits.so; do
		readelf -h "$file" | grep "Machine:.*${machine[$2]}" || return 1
	done
	zgrep -q switchover "$usr/share/man/man1/pgregentctl.1.gz"
}
# apt plans the installation as on an empty machine of that architecture.
resolves_on() { # architecture, then packages
	local apt=(apt-get -q -o "APT::Architecture=$1" -o "APT::Architectures=$1" -o Dir::State::Status=/dev/null)
	online "${apt[@]}" --error-on=any update && online "${apt[@]}" --simulate --no-install-recommends install "${@:2}"
}
# To compute this setting, the server loads its libraries.
loads_module() { # major version
	online runuser -u postgres -- sh -ec "cd /usr/lib/postgresql/$1/bin; ./initdb --no-sync /tmp/data
		./postgres -D /tmp/data -c shared_preload_libraries=pgregent_commits -C shared_memory_size"
}

# The package of the earlier release is built by its own Makefile, on the Debian that it was made for.
build_earlier() {
	local root
	[ ! -e $EARLIER_DEB ] || return 0
	open_build_root bookworm "$(dpkg --print-architecture)" && rm -rf "$root/earlier" &&
		git archive --prefix=earlier/ $EARLIER_COMMIT | tar -x -C "$root" &&
		alone env DEB_BUILD_OPTIONS=nostrip make -C /earlier deb OPT="-O0 -g0 -U_FORTIFY_SOURCE" &&
		mv "$root"/earlier/build/deb/pgregent_*.deb $EARLIER_DEB && rm -rf "$root/earlier"
}

repository_install() { # suite
	local major architecture
	major=$(ls "$base/usr/lib/postgresql")
	need "no copy of the clean system can be made" fresh
	need "the repository cannot be served" serve "$1"
	gpg --armor --export other@pgregent.invalid >"$root/etc/apt/keyrings/test.asc"
	check "$1: apt accepts the repository with another key" fails_with 'is not signed' online apt-get -q update
	cp "$dir/repository/pgregent.asc" "$root/etc/apt/keyrings/test.asc"
	need "$1: apt-get install pgregent fails" install_there pgregent "postgresql-$major-pgregent"
	check "$1: PostgreSQL $major does not load the module" loads_module "$major"
	for architecture in $ARCHITECTURES; do
		check "$1: the packages for $architecture have other contents" has_programs_for "$1" "$architecture"
		check "$1: apt cannot install on $architecture" resolves_on "$architecture" pgregent pgregent-patroni "postgresql-$major-pgregent"
	done
	part "$1: init, join and leave" with_systemd bash /debs/setup.sh
}
repository_upgrade() { # suite
	local package=("$dir/repository/pool/$1"/pgregent_*_"$(dpkg --print-architecture)".deb)
	need "the package of $EARLIER_COMMIT cannot be built" build_earlier
	cp $EARLIER_DEB "$dir/debs/first.deb"
	need "the package cannot be changed" repack 2 broken "${package[0]}"
	need "the package cannot be changed" repack 3 mended "${package[0]}"
	need "no copy of the clean system can be made" fresh
	need "$1: the earlier release cannot be installed" install_there /debs/first.deb
	# The cluster shares a network with the web server, from which Debian's mirror is unreachable.
	rm "$root/etc/apt/sources.list"
	need "the repository cannot be served" serve "$1" unshare -n sh -c 'ip link set lo up && exec "$@"' sh
	network=$web_server part "$1: upgrade from 0.4.0" with_systemd bash /debs/life.sh apt "$VERSION"
}

repository_test() {
	local suite edited
	need "the tools cannot be installed" tests/deps-install.sh binutils git gnupg python3
	export GNUPGHOME=$dir/gnupg
	mkdir -m 700 "$GNUPGHOME"
	need "no keys can be made" eval 'new_key other && new_key release'
	check "a missing key is not refused" fails_with 'KEY is not set' make release KEY=
	check "an unknown key is not refused" fails_with 'KEY=unknown matches 0' make release KEY=unknown
	check "an ambiguous key is not refused" fails_with 'matches 2' release KEY=pgregent.invalid
	check "an unknown suite is not refused" fails_with 'SUITES=12: bookworm' release SUITES=12
	check "an unknown architecture is not refused" fails_with 'ARCHITECTURES=x86_64: amd64' release ARCHITECTURES=x86_64
	edited=$(mktemp conf/ansible/inventory.XXXXXX)
	check "a file that is not committed is not refused" fails_with "$edited" release
	rm "$edited"
	need "make release fails" release
	check "the checksums are wrong or incomplete" checksums_hold
	for suite in $SUITES; do
		base=${PGREGENT_DEB_DIR:-$dir}/system-$suite
		[ -d "$base" ] || need "no system of $suite can be made" eval 'make_base "$base.new" "$suite" && mv "$base.new" "$base"'
		if chosen install; then repository_install "$suite"; fi
		if chosen upgrade; then repository_upgrade "$suite"; fi
	done
}
