#!/usr/bin/env bash
# usage: tests/fetch/conda-kube.sh DIR: the API server of Kubernetes, which no Debian suite has, from conda-forge as DIR/kube-apiserver.
# DIR.unavailable: there was no network, or no micromamba.
set -eu
dir=$(realpath -m "$1")
rm -rf "$dir" "$dir.unavailable"
mkdir -p "$dir"
not_tested() {
	echo "$1: the store kubernetes will not be tested" | tee "$dir.unavailable" >&2
	exit 0
}
command -v micromamba >/dev/null || not_tested "micromamba is not installed, which unpacks packages of conda-forge"
if ! micromamba create --yes --quiet --prefix "$dir/env" --override-channels --channel conda-forge --no-deps "kubernetes-server=1.34" \
	>"$dir.log" 2>&1; then
	tail -n 20 "$dir.log" >&2
	grep -qiE 'could not resolve|failed to connect|connection (refused|timed out)|network is unreachable' "$dir.log" && not_tested "no network"
	exit 1
fi
# One program of many, 90 of 500 MB.
mv "$dir/env/bin/kube-apiserver" "$dir/"
rm -rf "$dir/env"
# Tests give up root, and the program may be run by everybody.
chmod -R a+rX "$dir"
"$dir/kube-apiserver" --version | grep -q '^Kubernetes v1\.34\.'
