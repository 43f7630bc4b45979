#!/usr/bin/env bash
# Applies the values that are not in the agents' file: PostgreSQL's parameters and the application. The chart's Job runs this after an
# install, upgrade or rollback, and it can be repeated. usage: apply.sh CLUSTER endpoints|configmaps REPLICAS APPLICATION POOLER
# The last two are empty if the values have none.
set -euo pipefail
cluster=$1 dcs=$2 replicas=$3 application=$4 pooler=$5
here=$(dirname "$0")
account=/var/run/secrets/kubernetes.io/serviceaccount
host=$KUBERNETES_SERVICE_HOST
[[ $host != *:* ]] || host=[$host]
config=api/v1/namespaces/$PATRONI_KUBERNETES_NAMESPACE/$dcs/$cluster-config
names=$(<"$here/names")
wait_seconds=1800
# Helm gives up after five minutes, and prints this log. By then it must say what is wrong.
explain_seconds=120
# Each agent tries changed settings at once, and then publishes what PostgreSQL has refused.
trial_seconds=10

give_up() {
	echo "$1" >&2
	exit 1
}
api() { # path, then options of curl
	echo "Authorization: Bearer $(<$account/token)" | curl --fail --silent --show-error --max-time 10 --noproxy '*' --cacert $account/ca.crt \
		--header @- "${@:2}" "https://$host:$KUBERNETES_SERVICE_PORT/$1?pretty=true"
}
field() { # name, JSON with a field on each line: the last value of that name
	sed -nE "s|^ *\"$1\": \"?([^\",]*)\"?,?\$|\1|p" <<<"$2" | tail -n 1
}
await() { # what is waited for, then a command
	local start=$SECONDS explained=
	! "${@:2}" 2>/dev/null || return 0
	echo "Waiting up to $wait_seconds s until $1"
	until "${@:2}" 2>/dev/null; do
		if [ -z "$explained" ] && [ $((SECONDS - start)) -ge $explain_seconds ]; then
			explained=1
			pgregentctl status "$cluster" || true
		fi
		[ $((SECONDS - start)) -lt $wait_seconds ] || "${@:2}" || give_up "Gave up waiting until $1."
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
	for name in $names; do
		grep -F "postgresql.parameters.$name " <<<"$findings" | sed -E 's/^bootstrap\.dcs\.//; s/ \(line [^)]*\)//' && bad=1
	done
	[ $bad = 0 ] || give_up "The parameters were not applied. Correct the values, and upgrade again."
}

# The exit status of status is the cluster's health, so only its first line shows that it has worked.
refusals() {
	local status
	status=$(pgregentctl status "$cluster" 2>&1) || true
	grep -q "^Cluster $cluster: " <<<"$status" || give_up "Could not check the parameters: $status"
	grep -oE 'condition=(setting_rejected|would_not_start)' <<<"$status" | sort -u || true
}

# Only PostgreSQL can judge some values, such as a time zone or a library. One that it refuses must not wait in the DCS for the next restart.
set_parameters() { # the names that were set before
	local name removals=() before written refused now_refused
	for name in $1; do
		[[ " $names " == *" $name "* ]] || removals+=(--pg "$name=null")
	done
	before=$(pgregentctl show-config "$cluster")
	refused=$(refusals)
	pgregentctl edit-config "$cluster" --force --apply "$here/parameters.json" "${removals[@]}"
	written=$(pgregentctl show-config "$cluster")
	[ "$written" = "$before" ] || sleep $trial_seconds
	now_refused=$(refusals)
	if [ "$written" != "$before" ] && [ -n "$(comm -13 <(echo "$refused") <(echo "$now_refused"))" ]; then
		pgregentctl status "$cluster" || true
		[ "$(pgregentctl show-config "$cluster")" = "$written" ] ||
			give_up "PostgreSQL refuses the new parameters. They are still set, because the configuration has changed since. Correct the values now."
		pgregentctl edit-config "$cluster" --force --quiet --replace - <<<"$before"
		give_up "PostgreSQL refuses the new parameters, so the earlier ones are back. Correct the values, and upgrade again."
	fi
	api "$config" --request PATCH --header 'Content-Type: application/merge-patch+json' --output /dev/null \
		--data "{\"metadata\": {\"annotations\": {\"pgregent/parameters\": \"$names\"}}}"
}

check_parameters
[ -z "$names$application$pooler" ] || await "the cluster is initialized" is_initialized
# This annotation lists the parameters that came from the values. One that has left them is reset, and one of edit-config is not.
# A cluster that has never started has no keys.
keys=$(api "$config" 2>&1) || [[ $keys == *"error: 404"* ]] || give_up "Could not read $config: $keys"
applied=$(field pgregent/parameters "$keys")
# This comes before the wait for the pods, because it may correct a parameter with which they cannot start.
[ -z "$names$applied" ] || set_parameters "$applied"
[ -z "$names$applied$application$pooler" ] || await "all $replicas pods are up to date and ready" is_rolled_out
[ -z "$application" ] || pgregentctl create-app "$application" "$cluster" --password-file "$here/password"
# A rollout also ends open transactions, and also restarts the only standby.
[ -z "$names$applied" ] || pgregentctl restart "$cluster" --rolling --pending --force --terminate-transactions --allow-fewer-standbys
