#!/usr/bin/env bash
# Applies the values that are not in the agents' file: PostgreSQL's parameters and the application. The chart's Job runs this after each
# install and upgrade, and it can be repeated. usage: apply.sh CLUSTER endpoints|configmaps REPLICAS [APPLICATION]
set -euo pipefail
cluster=$1 dcs=$2 replicas=$3 application=${4:-}
here=$(dirname "$0")
account=/var/run/secrets/kubernetes.io/serviceaccount
host=$KUBERNETES_SERVICE_HOST
[[ $host != *:* ]] || host=[$host]
config=api/v1/namespaces/$PATRONI_KUBERNETES_NAMESPACE/$dcs/$cluster-config
wait_seconds=1800

api() { # path, then options of curl
	echo "Authorization: Bearer $(<$account/token)" | curl --fail --silent --show-error --max-time 10 --noproxy '*' --cacert $account/ca.crt \
		--header @- "${@:2}" "https://$host:$KUBERNETES_SERVICE_PORT/$1?pretty=true"
}
field() { # name, JSON with a field on each line: the last value of that name
	sed -nE "s|^ *\"$1\": \"?([^\",]*)\"?,?\$|\1|p" <<<"$2" | tail -n 1
}
await() { # what is waited for, then a command
	local end=$((SECONDS + wait_seconds))
	! "${@:2}" 2>/dev/null || return 0
	echo "Waiting up to $wait_seconds s until $1"
	until "${@:2}" 2>/dev/null; do
		[ $SECONDS -lt $end ] || "${@:2}" || {
			echo "Gave up waiting until $1. Run: kubectl exec $cluster-0 -- pgregentctl why" >&2
			exit 1
		}
		sleep 1
	done
}
is_initialized() {
	local keys
	keys=$(api "$config") && [ -n "$(field initialize "$keys")" ] && grep -q '^ *"config": ' <<<"$keys"
}
is_rolled_out() {
	local set name
	set=$(api "apis/apps/v1/namespaces/$PATRONI_KUBERNETES_NAMESPACE/statefulsets/$cluster") || return 1
	[ "$(field observedGeneration "$set")" = "$(field generation "$set")" ] || return 1
	for name in replicas updatedReplicas readyReplicas; do
		[ "$(field $name "$set")" = "$replicas" ] || return 1
	done
}

# The agents would use the default instead of an invalid value, and the restart would then apply that default.
check_parameters() {
	local findings name bad=0
	findings=$(pgregent --validate-config /etc/pgregent 2>&1) || true
	for name in $(<"$here/names") shared_buffers; do
		grep -F "postgresql.parameters.$name " <<<"$findings" | sed -E 's/^bootstrap\.dcs\.//; s/ \([^)]*line [0-9]+\)//' && bad=1
	done
	[ $bad = 0 ] || {
		echo "No parameter was changed. Correct the values, and upgrade again." >&2
		exit 1
	}
}

# An annotation lists the parameters that came from the values, so that one which has left them is reset, and one of edit-config is not.
set_parameters() {
	local names keys name removals=()
	names=$(<"$here/names")
	keys=$(api "$config")
	for name in $(field pgregent/parameters "$keys"); do
		[[ " $names " == *" $name "* ]] || removals+=(--pg "$name=null")
	done
	pgregentctl edit-config "$cluster" --force --apply "$here/parameters.json" "${removals[@]}"
	api "$config" --request PATCH --header 'Content-Type: application/merge-patch+json' --output /dev/null \
		--data "{\"metadata\": {\"annotations\": {\"pgregent/parameters\": \"$names\"}}}"
}

[ ! -e "$here/names" ] || check_parameters
await "the cluster is initialized" is_initialized
# This comes before the wait for the pods, because it may correct a parameter with which they cannot start.
[ ! -e "$here/names" ] || set_parameters
await "all $replicas pods are up to date and ready" is_rolled_out
[ -z "$application" ] || pgregentctl create-app "$application" "$cluster" --password-file "$here/password"
# A rollout also ends open transactions, and also restarts the only standby.
[ ! -e "$here/names" ] || pgregentctl restart "$cluster" --rolling --pending --force --terminate-transactions --allow-fewer-standbys
