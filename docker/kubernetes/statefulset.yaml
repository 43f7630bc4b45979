# A cluster "shop" of three members. rbac.yaml first, then this file; the passwords are to be replaced.
#   psql -h shop        the leader, by the Endpoints that it writes itself
#   psql -h shop-repl   the replicas, by their label
apiVersion: v1
kind: Secret
metadata:
  name: shop
  labels: {application: pgregent, cluster-name: shop}
stringData:
  superuser: change-me
  replication: change-me
  rewind: change-me
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-file
data:
  pgregent.yml: |
    scope: shop
    restapi:
      listen: 0.0.0.0:8008
    kubernetes:
      labels: {application: pgregent}
      use_endpoints: true
      ports:
      - {name: postgresql, port: 5432}
    bootstrap:
      dcs:
        ttl: 30
        loop_wait: 10
        retry_timeout: 10
        postgresql:
          use_pg_rewind: true
      initdb:
      - encoding: UTF8
      - data-checksums
    postgresql:
      listen: 0.0.0.0:5432
      data_dir: /home/postgres/pgdata/data
      bin_dir: /usr/lib/postgresql/15/bin
      pgpass: /tmp/pgpass
      pg_hba:
      - local all all trust
      - host replication standby all scram-sha-256
      - host all all all scram-sha-256
---
apiVersion: v1
kind: Service
metadata:
  name: shop
  labels: {application: pgregent, cluster-name: shop}
spec:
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
spec:
  replicas: 3
  serviceName: shop-pods
  podManagementPolicy: Parallel
  selector:
    matchLabels: {application: pgregent, cluster-name: shop}
  template:
    metadata:
      labels: {application: pgregent, cluster-name: shop}
    spec:
      serviceAccountName: pgregent
      # Time to stop PostgreSQL in order and to give the leader key away.
      terminationGracePeriodSeconds: 120
      # OnRootMismatch: else each mount changes the mode of every file, which takes minutes for a large database.
      securityContext: {runAsUser: 101, runAsGroup: 103, fsGroup: 103, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {application: pgregent, cluster-name: shop}
      containers:
      - name: postgres
        image: pgregent
        # The image is built locally. Without a tag Kubernetes would always try to pull it.
        imagePullPolicy: IfNotPresent
        args: [/etc/pgregent/pgregent.yml]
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
        - {name: PATRONICTL_CONFIG_FILE, value: /etc/pgregent/pgregent.yml}
        # With WAL_S3_BUCKET or WAL_GS_BUCKET: clusters of this name in other namespaces may have the same bucket.
        - {name: WAL_BUCKET_SCOPE_PREFIX, value: "$(PATRONI_KUBERNETES_NAMESPACE)-"}
        - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
        - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
        - {name: PATRONI_SUPERUSER_USERNAME, value: postgres}
        - name: PATRONI_SUPERUSER_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: superuser}}
        - {name: PATRONI_REPLICATION_USERNAME, value: standby}
        - name: PATRONI_REPLICATION_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: replication}}
        - {name: PATRONI_REWIND_USERNAME, value: rewind}
        - name: PATRONI_REWIND_PASSWORD
          valueFrom: {secretKeyRef: {name: shop, key: rewind}}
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
      volumes:
      - name: file
        configMap: {name: shop-file}
  volumeClaimTemplates:
  - metadata:
      name: pgdata
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 10Gi}}
