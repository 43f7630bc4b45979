#!/usr/bin/env bash
# usage: tests/fetch/conda-kube-node.sh DIR: what a node of Kubernetes needs beside the API server and the controllers, from conda-forge.
# DIR.unavailable: there was no network, or no micromamba.
set -eu
dir=$(realpath -m "$1")
rm -rf "$dir" "$dir.unavailable"
mkdir -p "$dir"
not_tested() {
	echo "$1: the Helm chart will not be tested on a node" | tee "$dir.unavailable" >&2
	exit 0
}
command -v micromamba >/dev/null || not_tested "micromamba is not installed, which unpacks packages of conda-forge"
if ! micromamba create --yes --quiet --prefix "$dir/env" --override-channels --channel conda-forge --no-deps \
	kubernetes-{server,node,client}=1.34 >"$dir.log" 2>&1; then
	tail -n 20 "$dir.log" >&2
	grep -qiE 'could not resolve|failed to connect|connection (refused|timed out)|network is unreachable' "$dir.log" && not_tested "no network"
	exit 1
fi
mv "$dir"/env/bin/{kube-scheduler,kubelet,kube-proxy,kubectl} "$dir/"
rm -rf "$dir/env"
"$dir/kubelet" --version | grep -q '^Kubernetes v1\.34\.'
