#!/usr/bin/env bash
# A real Kubernetes of one node: etcd, API server, controllers, scheduler, kubelet, kube-proxy, containerd and runc.
# It has its own network without a route out, its own mounts, processes and host name, and control groups below the caller's. It changes no
# setting of the machine, and its files are in DIR.
#   node.sh lacks                 prints what this machine lacks for a node, if anything
#   node.sh start DIR             returns when pods can run
#   node.sh load DIR IMAGE.tar    imports an image of image.sh or of docker save
#   node.sh run DIR COMMAND...    runs a command on the node, from where the Services can be reached
#   node.sh down|up DIR PART      kills or starts apiserver, controllers, kubelet or proxy
#   node.sh stop DIR              ends all of it, and removes DIR
# The node is 10.99.0.1, pods are in 10.244.0.0/24, and Services in 10.96.0.0/24. There is no DNS; DIR/hosts is the node's /etc/hosts.
set -eu -o pipefail
self=$(realpath "$0") verb=${1:?see the top of this file} dir=$(realpath -m "${2:-.}")
shift $(($# < 2 ? 1 : 2))
debs=$(dirname "$self")/../../build/debs
export PATH=$debs/kube-node:$debs/helm:$debs/kube:/usr/sbin:/usr/bin
NODE=10.99.0.1

within() { # seconds, then a command
	local end=$((SECONDS + $1))
	until "${@:2}" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || return 1
		sleep 0.5
	done
}
is_on_node() { [ "${KUBECONFIG:-}" = "$dir/kubeconfig" ]; }
on_node() {
	! is_on_node || { "$@"; return; }
	nsenter -t "$(cat "$dir/pid")" -m -n -p -u -i -C env -C "$PWD" -i PATH="$PATH" HOME="$dir" LANG=C.UTF-8 KUBECONFIG="$dir/kubeconfig" "$@"
}
# The name of each hierarchy of control groups, and the caller's group in it.
hierarchies() { awk -F: '$2 != "" { sub("name=", "", $2); print $2, $3 }' /proc/self/cgroup; }

lacks() {
	local program
	[ "$(id -u)" -eq 0 ] || { echo "the rights of root"; return; }
	[ -w /sys/fs/cgroup/memory ] || echo "control groups of version 1 that can be changed"
	unshare --net --ipc --uts --cgroup --pid --fork --mount-proc true 2>/dev/null || echo "the right to create namespaces"
	unshare --net sh -c 'ip link add pods type bridge && test -e /proc/sys/net/bridge/bridge-nf-call-iptables' 2>/dev/null ||
		echo "the kernel modules bridge and br_netfilter"
	grep -qw overlay /proc/filesystems || echo "the kernel module overlay"
	for program in kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubectl helm containerd runc etcd iptables; do
		command -v $program >/dev/null || echo "the program $program"
	done
}

write_files() {
	local key
	mkdir -p lib log cni sysctl
	echo "127.0.0.1 localhost kube" >hosts
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout api.key -out api.crt -days 30 -subj /CN=kubernetes \
		-addext "subjectAltName=IP:$NODE,IP:10.96.0.1" 2>/dev/null
	openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
	key=$(openssl rand -hex 16); echo "$key,admin,1,system:masters" >tokens.csv
	(umask 077; cat >kubeconfig) <<-Y
		{apiVersion: v1, kind: Config, current-context: one, users: [{name: admin, user: {token: "$key"}}],
		 clusters: [{name: one, cluster: {server: "https://$NODE:6443", certificate-authority: $dir/api.crt}}],
		 contexts: [{name: one, context: {cluster: one, user: admin}}]}
	Y
	cat >containerd.toml <<-Y
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:1"
		restrict_oom_score_adj = true
		disable_apparmor = true
		cni = { bin_dir = "/usr/lib/cni", conf_dir = "$dir/cni" }
	Y
	echo '{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
		"ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}' >cni/pods.conflist
	cat >kubelet.yml <<-Y
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		featureGates: {KubeletInUserNamespace: true}
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
		cgroupDriver: cgroupfs
		failCgroupV1: false
		failSwapOn: false
		oomScoreAdj: 0
		maxOpenFiles: $(ulimit -Hn)
		resolvConf: ""
		volumePluginDir: /var/lib/kubelet/volume-plugins
		evictionHard: {memory.available: "0%", nodefs.available: "0%", nodefs.inodesFree: "0%", imagefs.available: "0%"}
		imageGCHighThresholdPercent: 100
		localStorageCapacityIsolation: false
	Y
}

part() { # NAME: on the node, in the foreground
	cd "$dir"; echo $$ >"$1.pid"; exec >>"$1.log" 2>&1 </dev/null
	local own=(--kubeconfig=kubeconfig --leader-elect=false --secure-port=0)
	case $1 in
	etcd) exec etcd --data-dir=etcd --unsafe-no-fsync ;;
	containerd) exec containerd --config containerd.toml ;;
	apiserver) exec kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=$NODE --advertise-address=$NODE --cert-dir=. \
		--service-cluster-ip-range=10.96.0.0/24 --authorization-mode=RBAC --token-auth-file=tokens.csv --tls-cert-file=api.crt \
		--tls-private-key-file=api.key --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=accounts.key \
		--service-account-signing-key-file=accounts.key --kubelet-preferred-address-types=InternalIP --profiling=false ;;
	controllers) exec kube-controller-manager "${own[@]}" --service-account-private-key-file=accounts.key --root-ca-file=api.crt \
		--flex-volume-plugin-dir=/var/lib/kubelet/volume-plugins ;;
	scheduler) exec kube-scheduler "${own[@]}" ;;
	kubelet) exec kubelet --config=kubelet.yml --kubeconfig=kubeconfig --node-ip=$NODE ;;
	proxy) exec kube-proxy --kubeconfig=kubeconfig --cluster-cidr=10.244.0.0/24 --oom-score-adj=0 --conntrack-max-per-core=0 \
		--conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 ;;
	esac
}
up() { (is_on_node || join_groups; on_node setsid -f "$self" part "$dir" "$1"); }
join_groups() { local g; while read -r g; do echo $BASHPID >"$g/cgroup.procs"; done <"$dir/cgroups"; }

init() { # process 1 of the node
	cd "$dir"; hostname kube; mount -t tmpfs -o mode=755 run /run; mount --bind lib /var/lib; mount --bind log /var/log
	mount --bind hosts /etc/hosts
	umount -R /sys; mount -t sysfs -o ro sysfs /sys; mount -t tmpfs -o mode=755 cgroups /sys/fs/cgroup
	local name rest setting
	while read -r name rest; do
		mkdir "/sys/fs/cgroup/$name"; mount -t cgroup -o "${name/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$name"
		[[ $name != *,* ]] || for rest in ${name/,/ }; do ln -s "$name" "/sys/fs/cgroup/$rest"; done
	done < <(hierarchies)
	# Only the settings of this network can be changed. Outside of a user namespace the kubelet insists on six others, so it reads plain files.
	mount --bind /proc/sys /proc/sys; mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,ro /proc/sys
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 \
		kernel/keys/root_maxbytes=25000000; do
		name=${setting%=*}; echo "${setting#*=}" >"sysctl/${name##*/}"; mount --bind -o ro "sysctl/${name##*/}" "/proc/sys/$name"
	done
	mount --make-rshared /
	ip link set lo up; ip link add node type bridge; ip address add $NODE/24 dev node; ip link set node up; ip route add 10.96.0.0/24 dev node
	echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
	touch up
	# A node whose caller was killed ends by itself.
	sleep 10800 &
	wait
}

load() { on_node ctr -n k8s.io images import "$(realpath "$1")" >/dev/null; }
gave_up() { # what did not happen, and the log that says why
	echo "the node did not start: $1. The end of $dir/$2.log:" >&2
	tail -n 5 "$2.log" >&2
	exit 1
}

start() {
	local name at g f parent
	[ ! -e "$dir/pid" ] || { echo "$dir is in use" >&2; exit 1; }
	mkdir -p "$dir"; cd "$dir"; write_files; : >cgroups
	"$(dirname "$self")/image.sh" pause pause.tar
	while read -r name at; do
		g=/sys/fs/cgroup/$name${at%/}/kube-node.$$; mkdir "$g"; echo "$g" >>cgroups
		[ "$name" != cpuset ] || for f in cpus mems; do cat "$g/../cpuset.$f" >"$g/cpuset.$f"; done
		[ ! -e "$g/cpu.shares" ] || echo 4096 >"$g/cpu.shares" # On a busy machine, the node counts as four processes.
	done < <(hierarchies)
	(join_groups; exec setsid unshare --net --ipc --uts --cgroup --pid --fork --kill-child --mount-proc "$self" init "$dir") >init.log 2>&1 </dev/null &
	parent=$!; disown
	within 30 test -e up || gave_up "its namespaces were not set up" init
	pgrep -P $parent >pid
	up etcd; up containerd; up apiserver
	within 60 on_node ctr version || gave_up "containerd does not respond" containerd
	load pause.tar
	within 180 on_node kubectl get --raw /readyz || gave_up "the API server is not ready" apiserver
	for f in controllers scheduler kubelet proxy; do up $f; done
	on_node kubectl create -f - >/dev/null <<-Y
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		provisioner: kubernetes.io/no-provisioner
		metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
	Y
	within 180 on_node kubectl wait --for=condition=Ready node/kube --timeout=20s || gave_up "the kubelet is not ready" kubelet
	within 120 on_node kubectl get serviceaccount default || gave_up "the controllers do not work" controllers
}

stop() {
	local g pid
	if [ -s "$dir/pid" ]; then pid=$(cat "$dir/pid"); kill -9 "$pid" 2>/dev/null || true; within 60 test ! -d "/proc/$pid"; rm "$dir/pid"; fi
	[ -e "$dir/cgroups" ] || return 0
	while read -r g; do [ ! -d "$g" ] || within 20 find "$g" -depth -type d -delete; done <"$dir/cgroups"
	rm -rf "$dir"
}

case $verb in
lacks | load | start | stop | init | part | up) "$verb" "$@" ;;
run) on_node "$@" ;;
down) on_node kill -9 "$(cat "$dir/${1:?}.pid")" ;;
*) echo "unknown command $verb: see the top of $self" >&2; exit 2 ;;
esac
