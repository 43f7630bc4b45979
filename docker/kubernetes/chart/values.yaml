# The cluster has the name of the release. docs/by-hand/helm.md has examples.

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

# Your own Secret with the passwords superuser, replication, rewind and restapi. Without it, the chart generates them.
existingSecret: ""

# This applies only to a new cluster. Afterwards, change dcs with pgregentctl edit-config.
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

# The addresses of the pods, such as 10.244.0.0/16. The members' roles postgres, standby and rewind can then log in only from there.
# A Service of the type NodePort or LoadBalancer needs it.
podNetwork: ""

# The rules of pg_hba.conf for all other roles.
pgHba:
- host all all all scram-sha-256

# Either repository or existingClaim turns backups on. Other keys are those of the agent's section backup, such as s3 and retention.
backup:
  # s3://BUCKET/PATH
  repository: ""
  # A PersistentVolumeClaim with the access mode ReadWriteMany.
  existingClaim: ""
  # A Secret whose key backup.yml has the secret part of the section. Each of its keys is a file in /etc/pgregent.
  existingSecret: ""
  # The default is NAMESPACE-RELEASE.
  stanza: ""
  verify_interval: 7d

services:
  write: {type: ClusterIP, annotations: {}}
  read: {type: ClusterIP, annotations: {}}

# The chart creates this account. The default name is that of the release.
serviceAccount:
  name: ""
  annotations: {}

# With required, a pod waits rather than share a node, or the zone that topologyKey names, with another member.
antiAffinity: preferred
topologyKey: kubernetes.io/hostname

# These go into the pod as they are. With a memory limit, shared_buffers is a fifth of it.
resources: {}
env: []
nodeSelector: {}
tolerations: []
podAnnotations: {}
