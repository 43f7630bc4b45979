# docs/by-hand/helm.md has examples.

# The cluster and its objects have the name of the release. With nameOverride that is RELEASE-NAME, and fullnameOverride replaces it.
# In a dependency, set one of them. An existing cluster cannot be renamed.
nameOverride: ""
fullnameOverride: ""

# The number of members, including the leader.
replicas: 3

# An image of docker/Dockerfile. For backups, build it with --build-arg PACKAGES=pgbackrest.
image: pgregent
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The volume of each member. A restore, and the verification of a backup, need room for a second copy of the data.
storage:
  size: 10Gi
  className: ""

# Your own Secret with the passwords superuser, replication, rewind, restapi, and with a pooler also pooler.
# With it the chart generates no Secret at all, as helm template and Argo CD require.
existingSecret: ""

# A role, a database of the same name, and the Secret CLUSTER-app with its password and URI. Each upgrade gives the role that password.
# Removing the name deletes nothing.
application:
  name: ""
  # Your own Secret with the key password, instead of CLUSTER-app.
  existingSecret: ""

# With the key parameters, each upgrade applies PostgreSQL's settings, and restarts the members in turn if a setting needs that.
# A parameter that you remove is reset. For example: postgresql: {parameters: {work_mem: 16MB, max_connections: 200}}
postgresql: {}

tls:
  # A Secret with tls.crt, tls.key and optionally ca.crt, such as cert-manager's. Without it, the chart generates CLUSTER-tls.
  existingSecret: ""

# PgBouncer in each pod, behind the Service CLUSTER-pooler. The parameters are those of its section [pgbouncer].
pooler:
  enabled: false
  parameters: {}

# A PodMonitor and a PrometheusRule for the Prometheus Operator. The labels are for the selectors of your Prometheus.
metrics:
  enabled: false
  labels: {}

# The objects that hold the DCS keys: endpoints or configmaps. An existing cluster cannot change this.
dcs: endpoints

# This applies only to a new cluster. Afterwards, change dcs with pgregentctl edit-config.
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    # A commit waits for one standby, so a failover loses none.
    synchronous_mode: quorum
    # The leader keeps accepting writes while the API server is away, if it reaches all members.
    failsafe_mode: true
    postgresql:
      use_pg_rewind: true
      # A replica whose WAL is gone, as after scaling down and up again, is cloned again.
      reinit_broken_replica: true
  initdb:
  - encoding: UTF8
  - data-checksums

# The addresses of the pods, such as 10.244.0.0/16. The members' roles postgres, standby and rewind can then log in only from there.
# A Service of the type NodePort or LoadBalancer needs it.
podNetwork: ""

# The rules of pg_hba.conf for all other roles. Write hostssl to require TLS. A change applies without a restart, within two minutes.
# With the pooler, admit each application both from its own address and from those of the members' pods.
pgHba:
- host all all all scram-sha-256

# Either repository or existingClaim turns backups on. Other keys are those of the agent's section backup, such as s3 and retention.
# For S3, set repository, existingSecret, and s3: {endpoint: s3.eu-central-1.amazonaws.com, region: eu-central-1}. Create the Secret with
# kubectl create secret generic shop-keys --from-file=backup.yml, from this file:
#   backup:
#     s3: {access_key: ..., secret_key: ...}
#     cipher_pass: ...       # optional; keep a copy outside of Kubernetes
backup:
  # s3://BUCKET/PATH
  repository: ""
  # A PersistentVolumeClaim with the access mode ReadWriteMany.
  existingClaim: ""
  # A Secret whose key backup.yml has the secret part of the section. Each of its keys is a file in /etc/pgregent.
  existingSecret: ""
  # The default is NAMESPACE-CLUSTER.
  stanza: ""
  verify_interval: 7d

services:
  write: {type: ClusterIP, annotations: {}}
  read: {type: ClusterIP, annotations: {}}
  pooler: {type: ClusterIP, annotations: {}}

# The chart creates this account. The default name is that of the cluster.
serviceAccount:
  name: ""
  annotations: {}

# With required, a pod waits rather than share a node, or the zone that topologyKey names, with another member.
antiAffinity: preferred
topologyKey: kubernetes.io/hostname

# While this is empty, each member requests 100m of CPU and 256Mi of memory. With a memory limit, shared_buffers is a fifth of it.
resources: {}

# These keys replace those of the chart, which meet the level "restricted" with the user 101 and the group 103. null removes a key.
podSecurityContext: {}
containerSecurityContext: {}

# For every object. The pods get the labels too.
commonLabels: {}
commonAnnotations: {}

# These go into the pod as they are.
env: []
nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
priorityClassName: ""
