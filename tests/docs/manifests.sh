#!/usr/bin/env bash
# usage: tests/docs/manifests.sh HELM DIR: writes the plain manifests of docker/kubernetes into DIR, from the chart.
set -euo pipefail
helm=$1
chart=$(dirname "$0")/../../docker/kubernetes/chart
render() { # templates
	echo '# "make manifests" writes this file from the Helm chart.'
	"$helm" template shop "$chart" --set existingSecret=shop,serviceAccount.name=pgregent "${@/#/--show-only=templates/}" |
		sed -z 's|  annotations:\n    helm.sh/resource-policy: keep\n||g' | sed '1d; /^# Source: /d; /^$/d' | sed -E 's/"(shop|pgregent)"/\1/g'
}
# Several clusters can share this account, so it has the labels of none.
rbac=$(render rbac.yaml | sed '/^  labels: /d')
cluster=$(render configmap.yaml services.yaml disruption-budget.yaml statefulset.yaml)
echo "$rbac" >"$2/rbac.yaml"
cat - <(echo "$cluster") >"$2/statefulset.yaml" <<'END'
# A cluster "shop" of three members. The Service shop leads to the leader, and shop-repl to the replicas.
#   kubectl create secret generic shop $(for key in superuser replication rewind restapi; do echo --from-literal=$key=$(openssl rand -hex 16); done)
#   kubectl apply -f rbac.yaml -f statefulset.yaml
END
