# A cluster "shop" of three members. The Service shop leads to the leader, and shop-repl to the replicas.
#   kubectl create secret generic shop $(for key in superuser replication rewind restapi; do echo --from-literal=$key=$(openssl rand -hex 16); done)
#   kubectl apply -f rbac.yaml -f statefulset.yaml
# "make manifests" writes this file from the Helm chart.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "shop-file"
  labels: {application: pgregent, cluster-name: shop}
data:
  pgregent.yml: |
    scope: shop
    kubernetes:
      labels: {application: pgregent}
      use_endpoints: true
      ports:
      - {name: postgresql, port: 5432}
      chart:
        replicas: 3
        pod_settings: "0bd2fa4319b1ca0df3527d7d242b31edb6e4e04304943bb09759ecc3fc82885e"
    postgresql:
      data_dir: /home/postgres/pgdata/data
      pg_hba:
      - local all all trust
      - local replication all trust
      - hostssl replication standby all scram-sha-256
      - hostssl all postgres,standby,rewind all scram-sha-256
      - host all postgres,standby,rewind all reject
      - "host all all all scram-sha-256"
    bootstrap:
      dcs:
        failsafe_mode: true
        loop_wait: 10
        postgresql:
          reinit_broken_replica: true
          use_pg_rewind: true
        retry_timeout: 10
        synchronous_mode: quorum
        ttl: 30
      initdb:
      - encoding: UTF8
      - data-checksums
---
# Do not delete this Service. With Endpoints as the DCS, the leader key and the leader's last LSN would be deleted too.
apiVersion: v1
kind: Service
metadata:
  name: shop
  labels: {application: pgregent, cluster-name: shop}
spec:
  type: ClusterIP
  # No selector: the leader writes the address.
  ports:
  - {name: postgresql, port: 5432, targetPort: 5432}
---
apiVersion: v1
kind: Service
metadata:
  name: "shop-repl"
  labels: {application: pgregent, cluster-name: shop}
spec:
  type: ClusterIP
  selector: {application: pgregent, cluster-name: shop, role: replica}
  ports:
  - {name: postgresql, port: 5432, targetPort: 5432}
---
# This gives each pod a name: shop-0.shop-pods
apiVersion: v1
kind: Service
metadata:
  name: "shop-pods"
  labels: {application: pgregent, cluster-name: shop}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {application: pgregent, cluster-name: shop}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
  labels: {application: pgregent, cluster-name: shop}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {application: pgregent, cluster-name: shop}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
  labels: {application: pgregent, cluster-name: shop}
  annotations:
    pgregent/chart: pgregent
    pgregent/storage: storage.size=10Gi,storage.className=
spec:
  replicas: 3
  serviceName: shop-pods
  podManagementPolicy: Parallel
  selector:
    matchLabels: {application: pgregent, cluster-name: shop}
  template:
    metadata:
      labels: {application: pgregent, cluster-name: shop}
      annotations:
        # A change of these settings replaces the pods.
        pgregent/settings: "0bd2fa4319b1ca0df3527d7d242b31edb6e4e04304943bb09759ecc3fc82885e"
    spec:
      serviceAccountName: pgregent
      # The variables for a Service named etcd or pgbackrest would be read as settings.
      enableServiceLinks: false
      # OnRootMismatch: else each mount changes the mode of every file, which takes minutes for a large database.
      securityContext: {"fsGroup":103,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":103,"runAsUser":101}
      # Time to stop PostgreSQL in order and to release the leader key.
      terminationGracePeriodSeconds: 120
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: "kubernetes.io/hostname"
              labelSelector:
                matchLabels: {application: pgregent, cluster-name: shop}
      containers:
      - name: postgres
        image: pgregent
        imagePullPolicy: IfNotPresent
        securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"runAsNonRoot":true,"seccompProfile":{"type":"RuntimeDefault"}}
        args: [/etc/pgregent]
        # A pod without requests is evicted first, and gets no processor time on a busy node.
        resources: {"requests":{"cpu":"100m","memory":"256Mi"}}
        ports:
        - {name: postgresql, containerPort: 5432}
        - {name: api, containerPort: 8008}
        env:
        - name: PATRONI_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: PATRONI_KUBERNETES_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: PATRONI_KUBERNETES_POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        # The file can change while a pod exists, and the pod must keep its DCS.
        - {name: PATRONI_KUBERNETES_USE_ENDPOINTS, value: "true"}
        # pgregentctl in a pod: without the file it would have some settings of the DCS, and not the others.
        - {name: PATRONICTL_CONFIG_FILE, value: /etc/pgregent}
        # With WAL_S3_BUCKET or WAL_GS_BUCKET: clusters of this name in other namespaces may have the same bucket.
        - {name: WAL_BUCKET_SCOPE_PREFIX, value: "$(PATRONI_KUBERNETES_NAMESPACE)-"}
        - {name: POD_IP, value: "$(PATRONI_KUBERNETES_POD_IP)"}
        # PostgreSQL offers TLS, and pg_hba decides who must use it.
        - {name: ALLOW_NOSSL, value: "true"}
        - {name: PATRONI_SUPERUSER_USERNAME, value: postgres}
        - name: PATRONI_SUPERUSER_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: superuser}}
        - {name: PATRONI_REPLICATION_USERNAME, value: standby}
        - name: PATRONI_REPLICATION_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: replication}}
        - {name: PATRONI_REWIND_USERNAME, value: rewind}
        - name: PATRONI_REWIND_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: rewind}}
        # Without a password, every pod that reaches the REST API could change the cluster.
        - {name: PATRONI_RESTAPI_USERNAME, value: pgregent}
        - name: PATRONI_RESTAPI_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: restapi}}
        # The Services must stop sending new clients before the ports are closed.
        lifecycle:
          preStop:
            exec: {command: [sleep, "2"]}
        # A replica that lags or is being copied is alive, and answers here.
        livenessProbe:
          httpGet: {path: /liveness, port: api}
          initialDelaySeconds: 10
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        # A rollout stops the next pod, which may be the leader's, as soon as this one is ready.
        readinessProbe:
          httpGet: {path: "/readiness?failover=true", port: api}
          periodSeconds: 5
          timeoutSeconds: 5
        volumeMounts:
        - {name: pgdata, mountPath: /home/postgres/pgdata}
        - {name: file, mountPath: /etc/pgregent}
        - {name: shm, mountPath: /dev/shm}
      volumes:
      - name: file
        projected:
          # This is 0440.
          defaultMode: 288
          sources:
          - configMap: {name: shop-file}
      # Parallel queries need more than the 64 MB that a container has by default.
      - name: shm
        emptyDir: {medium: Memory}
  volumeClaimTemplates:
  - metadata:
      name: pgdata
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 10Gi}}
