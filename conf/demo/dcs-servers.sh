# shellcheck shell=bash disable=SC2154,SC2034 # demo.sh sets and uses them
# Sourced by demo.sh: what differs from store to store. For the store NAME, NAME_section prints its section in the file of member $1,
# and NAME_start starts its servers. They listen on loopback, at $store_port and the two ports after it.

servers=$PWD/build/debs # those that Debian 12 does not have, or would start by itself: make demo unpacks them
store_ports=("$store_port" $((store_port + 1)) $((store_port + 2)))
store_pids=() # the last one is the server that the members talk to
store_env=()  # for members and pgregentctl

case $store in
raft) store_ports+=($((store_port + 100)) $((store_port + 101)) $((store_port + 102))) ;;
etcd | etcd3 | consul | zookeeper | kubernetes) ;;
exhibitor) fail "STORE=exhibitor: Debian has no Exhibitor. It only names the servers of STORE=zookeeper" ;;
*) fail "STORE=$store: the demo runs on raft, etcd3, etcd, consul, zookeeper or kubernetes" ;;
esac

serve() { # name of the log, then a command
	local log=$base/$1.log
	shift
	setsid "${as_user[@]}" "$@" >"$log" 2>&1 &
	store_pids+=($!)
}

# Sets $unpacked to the directory of that server, or to a copy of it where the daemons' user cannot reach it.
find_unpacked() {
	unpacked=$servers/$1
	[ ! -e "$unpacked.unavailable" ] || fail "$(cat "$unpacked.unavailable")"
	[ -e "$unpacked.ready" ] || fail "$unpacked is not there: make demo STORE=$store brings it"
	run test -x "$unpacked" && return
	cp -a "$unpacked" "$base/unpacked" && unpacked=$base/unpacked
}

serve_etcd() { # port, the next one is for its peers; then more options
	local url=http://127.0.0.1:$1 peer=http://127.0.0.1:$(($1 + 1))
	need_etcd
	serve etcd etcd --data-dir "$base/etcd" --listen-client-urls "$url" --advertise-client-urls "$url" --listen-peer-urls "$peer" \
		--initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" --logger zap "${@:2}"
}
need_etcd() { command -v etcd >/dev/null || fail "no etcd in PATH (package etcd-server)"; }

raft_section() {
	printf 'raft:\n  self_addr: 127.0.0.1:%d\n  data_dir: %s/raft\n  password: demo-store-password\n' $((store_port + $1)) "$base"
	printf '  partner_addrs: [127.0.0.1:%d, 127.0.0.1:%d]\n' $((store_port + ($1 + 1) % 3)) $((store_port + ($1 + 2) % 3))
}
raft_start() { need_etcd; }

etcd3_section() { printf 'etcd3:\n  hosts: [127.0.0.1:%d]\n' "$store_port"; }
etcd3_start() { serve_etcd "$store_port"; }

etcd_section() { printf 'etcd:\n  hosts: [127.0.0.1:%d]\n' "$store_port"; }
etcd_start() { serve_etcd "$store_port" --enable-v2; }

consul_section() { printf 'consul:\n  host: 127.0.0.1:%d\n' "$store_port"; }
consul_start() {
	find_unpacked consul
	cat >"$base/consul.json" <<-END
		{"server": true, "bootstrap": true, "data_dir": "$base/consul", "node_name": "demo", "bind_addr": "127.0.0.1",
		 "client_addr": "127.0.0.1", "disable_update_check": true, "performance": {"raft_multiplier": 1},
		 "ports": {"http": $store_port, "server": $((store_port + 1)), "serf_lan": $((store_port + 2)), "serf_wan": -1, "dns": -1, "grpc": -1}}
	END
	chmod a+r "$base/consul.json"
	serve consul "$unpacked/usr/bin/consul" agent "-config-file=$base/consul.json"
}

zookeeper_section() { printf 'zookeeper:\n  hosts: [127.0.0.1:%d]\n' "$store_port"; }
zookeeper_start() {
	local java
	find_unpacked zookeeper
	java=$(compgen -G "$unpacked/usr/lib/jvm/*/bin/java" | head -n 1)
	printf '%s\n' "dataDir=$base/zookeeper" "clientPort=$store_port" clientPortAddress=127.0.0.1 admin.enableServer=false >"$base/zoo.cfg"
	chmod a+r "$base/zoo.cfg"
	# Of the ways to log that lie there, it may find one only.
	serve zookeeper "${java:-java}" -Xmx128m -cp "$(find "$unpacked/usr/share/java" -name '*.jar' -xtype f \
		\( ! -name '*slf4j*' -o -name slf4j-api.jar -o -name slf4j-simple.jar \) | paste -sd :)" \
		org.apache.zookeeper.server.quorum.QuorumPeerMain "$base/zoo.cfg"
}

# An API server without nodes: the members run here, each under the name of a pod that is made for it.
kubernetes_section() { printf 'kubernetes:\n  context: demo\n  namespace: default\n  labels: {application: pgregent}\n'; }
kube_ask() { # path, then options of curl
	curl -fsS -m 10 --noproxy '*' --cacert "$base/kube/server.crt" -H "@$base/kube/header" "https://127.0.0.1:$store_port$1" "${@:2}" \
		>>"$base/kube/asked" 2>&1
}
kubernetes_start() {
	local i d=$base/kube token
	find_unpacked kube
	token=$(openssl rand -hex 16)
	mkdir -m 700 "$d"
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout "$d/server.key" -out "$d/server.crt" -days 30 \
		-subj /CN=demo -addext subjectAltName=IP:127.0.0.1 2>/dev/null || fail "openssl makes no certificate"
	openssl ecparam -genkey -name prime256v1 -noout -out "$d/accounts.key"
	echo "$token,demo,1,system:masters" >"$d/tokens.csv"
	echo "Authorization: Bearer $token" >"$d/header"
	cat >"$d/config" <<-END
		clusters: [{name: demo, cluster: {server: "https://127.0.0.1:$store_port", certificate-authority: "$d/server.crt"}}]
		users: [{name: demo, user: {token: "$token"}}]
		contexts: [{name: demo, context: {cluster: demo, user: demo}}]
	END
	[ ${#as_user[@]} -eq 0 ] || chown -R postgres "$d"
	store_env=(env "KUBECONFIG=$d/config")
	serve_etcd $((store_port + 1))
	serve kubernetes "$unpacked/kube-apiserver" --etcd-servers=http://127.0.0.1:$((store_port + 1)) --bind-address=127.0.0.1 \
		--secure-port="$store_port" --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 \
		--authorization-mode=RBAC --token-auth-file="$d/tokens.csv" --tls-cert-file="$d/server.crt" --tls-private-key-file="$d/server.key" \
		--service-account-issuer=https://kubernetes.default.svc --service-account-signing-key-file="$d/accounts.key" \
		--service-account-key-file="$d/accounts.key" --disable-admission-plugins=ServiceAccount
	echo "waiting for the API server (log: $base/kubernetes.log)"
	for ((i = 0; ; i++)); do
		kube_ask /readyz && kube_ask /api/v1/namespaces/default && break
		all_run "${store_pids[@]}"
		[ $i -lt 480 ] || fail "the API server did not come up within two minutes, see $base/kubernetes.log"
		sleep 0.25
	done
	for i in 0 1 2; do
		kube_ask /api/v1/namespaces/default/pods -H 'Content-Type: application/yaml' --data-binary "
metadata: {name: pgregent$i, labels: {application: pgregent, cluster-name: demo}}
spec: {containers: [{name: pgregent, image: pgregent}]}" || fail "no pod for pgregent$i: $(tail -n 1 "$d/asked")"
	done
}

break_store() { # number of the member that leads
	if [ "$store" = raft ]; then
		echo "  kill -9 $(pgrep -P "$(child_of "${member_pid[$1]}" pgregent-store)" -x etcd)    its part of the store: the others are asked, and it starts again"
	else
		echo "  kill -STOP ${store_pids[-1]}    the store is frozen: the primary gives up before its lease ends; kill -CONT ${store_pids[-1]} brings it back"
	fi
}
