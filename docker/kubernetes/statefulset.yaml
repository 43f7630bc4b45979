# A cluster "shop" of three members. The Service shop leads to the leader, and shop-repl to the replicas.
#   kubectl create secret generic shop $(for key in superuser replication rewind restapi; do echo --from-literal=$key=$(openssl rand -hex 16); done)
#   kubectl apply -f rbac.yaml -f statefulset.yaml
# "make manifests" writes this file from the Helm chart.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-file
  labels: {application: pgregent, cluster-name: shop}
data:
  pgregent.yml: |
    scope: shop
    kubernetes:
      labels: {application: pgregent}
      use_endpoints: true
      ports:
      - {name: postgresql, port: 5432}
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
        loop_wait: 10
        postgresql:
          use_pg_rewind: true
        retry_timeout: 10
        ttl: 30
      initdb:
      - encoding: UTF8
      - data-checksums
---
apiVersion: v1
kind: Service
metadata:
  name: shop
  labels: {application: pgregent, cluster-name: shop}
  # Deleting this Service would also delete the leader key and the leader's last LSN, which are in its Endpoints.
spec:
  type: ClusterIP
  # No selector: the leader writes the address.
  ports:
  - {name: postgresql, port: 5432, targetPort: 5432}
---
apiVersion: v1
kind: Service
metadata:
  name: shop-repl
  labels: {application: pgregent, cluster-name: shop}
spec:
  type: ClusterIP
  selector: {application: pgregent, cluster-name: shop, role: replica}
  ports:
  - {name: postgresql, port: 5432, targetPort: 5432}
---
apiVersion: v1
kind: Service
metadata:
  # Names of the single pods: shop-0.shop-pods
  name: shop-pods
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
    pgregent/storage: "storage.size=10Gi,storage.className="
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
        # The agent does not watch its file, so a change must restart the pods.
        pgregent/settings: "dbdeb9e306debbaca5cb1134aeea6d2b35abc794e422d33baa6369e626e99e22"
    spec:
      serviceAccountName: pgregent
      # The variables for a Service named etcd or pgbackrest would be read as settings.
      enableServiceLinks: false
      # Time to stop PostgreSQL in order and to give the leader key away.
      terminationGracePeriodSeconds: 120
      # OnRootMismatch: else each mount changes the mode of every file, which takes minutes for a large database.
      securityContext: {runAsUser: 101, runAsGroup: 103, fsGroup: 103, fsGroupChangePolicy: OnRootMismatch}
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
        args: [/etc/pgregent]
        securityContext:
          runAsNonRoot: true
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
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
        # pgregentctl in a pod: without the file it would have two settings of the store, and not the others.
        - {name: PATRONICTL_CONFIG_FILE, value: /etc/pgregent}
        # With WAL_S3_BUCKET or WAL_GS_BUCKET: clusters of this name in other namespaces may have the same bucket.
        - {name: WAL_BUCKET_SCOPE_PREFIX, value: "$(PATRONI_KUBERNETES_NAMESPACE)-"}
        - {name: POD_IP, value: "$(PATRONI_KUBERNETES_POD_IP)"}
        # PostgreSQL gets a self-signed certificate, and pg_hba decides who must use TLS.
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
        # A replica that lags or is being copied is alive, and answers here.
        livenessProbe:
          httpGet: {path: /liveness, port: api}
          initialDelaySeconds: 10
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readiness, port: api}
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
