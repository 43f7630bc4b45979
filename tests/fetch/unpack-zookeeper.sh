#!/usr/bin/env bash
# usage: tests/fetch/unpack-zookeeper.sh DIR: ZooKeeper's server 3.9 and its Python client below DIR, not installed, so that nothing starts by itself;
# with a Java runtime when the machine has none. DIR.unavailable: there was no network.
set -eu
dir=$(realpath -m "$1")
here=$(dirname "$(realpath "$0")")
mkdir -p "$(dirname "$dir")"
rm -f "$dir.unavailable"
# Of all that Debian's server depends on, what it loads.
packages=(libslf4j-java libsnappy-java libnetty-java libdropwizard-metrics-java libcommons-cli-java libcommons-io-java
	libjackson2-core-java libjackson2-databind-java libjackson2-annotations-java python3-kazoo python3-six)
command -v java >/dev/null || packages+=(openjdk-17-jre-headless)
# The server itself is that of Debian 13: unlike 3.8.0 it checks the right to read a node for `exists`.
unpack() {
	"$here/unpack-deb.sh" bookworm "$dir" "${packages[@]}" && "$here/unpack-deb.sh" trixie "$dir/server" libzookeeper-java &&
		cp -a "$dir/server/usr" "$dir" && rm -r "$dir/server"
}
if ! unpack >"$dir.log" 2>&1; then
	tail -n 20 "$dir.log" >&2
	if grep -qE 'Failed to fetch|Could not (resolve|connect)|Temporary failure|Unable to connect' "$dir.log"; then
		echo "no network: ZooKeeper is not there and will not be tested" | tee "$dir.unavailable" >&2
		exit 0
	fi
	exit 1
fi
# The runtime's own files point to where they would be installed.
find "$dir/usr/lib/jvm" -type l -lname '/etc/*' 2>/dev/null | while read -r link; do
	ln -sfn "$dir$(readlink "$link")" "$link"
done
