# docs/operations/kubernetes.md explains these values.

# The nodes of each shard, from 1 to 9. Change it with `helm upgrade`, never with `kubectl scale`.
replicas: 3

# Each further shard by its number, with the shard that it is split from: {1: 0, 2: 0, 3: 1}. It cannot be undone.
shards: {}

image:
  repository: kelp
  # Empty for the version of the chart.
  tag: ""
  # sha256:..., which takes the place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The request and the limit of a node, which keeps itself below nine tenths of it.
memory: 1Gi
# The request of a node. There is no limit: a throttled leader loses elections.
cpu: 500m

storage:
  size: 10Gi
  # Empty for the default class.
  className: ""

# Options of `kelp start`, as in a configuration file.
config:
  auth: true

certificates:
  # helm: made at the installation, for ten years. secret: yours. cert-manager: issued and renewed by it.
  source: helm
  # With the source `secret`: it has ca.crt, admin.crt, admin.key, and n1.crt, n1.key and so on for each node.
  secretName: ""
  # With cert-manager: 32 hexadecimal digits, from `openssl rand -hex 16`. It must never change.
  clusterId: ""
  # With cert-manager: an issuer that serves only this cluster. Empty makes one.
  issuerRef: {}
  # Further names by which clients reach the nodes.
  dnsNames: []
  # With the source `helm`: the highest shard number that gets certificates. It counts only at the installation.
  shardMax: 7

# Each user has `roles`, and may have `prefixes`, `rules`, `certificates`, and `passwordSecret` with `name` and `key`.
# Without the last two, its password is generated into the secret RELEASE-users. Prefixes limit keys and channels.
users:
  app:
    roles: [write]

backups:
  # s3://BUCKET/PREFIX, or a directory in extraVolumeMounts that all nodes share. The data volume is refused.
  to: ""
  every: 6h
  keep: 28
  # A secret whose keys are the AWS_ variables. A restore uses it too. Web identity, through serviceAccount, needs none.
  secretName: ""

# Founds the cluster from a backup.
restore:
  from: ""
  # In quotes: a time, "revision:123", or a revision for each shard, as in "0:123,1:456".
  until: ""
  # Another one for some shards, by their numbers. Empty for all that the shard has archived.
  shardUntil: {}

# A word that differs from the last one founds the cluster again, if all volumes are empty. `never` founds none.
found: ""
# Starts nodes on volumes that are copies, because the originals will never run again.
acceptCopy: false

# The nodes listen on IPv6 and IPv4. false is IPv4 alone, for hosts whose kernel has no IPv6.
ipv6: true

service:
  type: ClusterIP
  annotations: {}
  # Of all services. Empty for the cluster's first family; PreferDualStack for both.
  ipFamilyPolicy: ""

# Opens port 26379, which answers as a Redis Sentinel.
sentinel:
  enabled: false

serviceAccount:
  create: false
  # Empty for the name of the StatefulSet if it is created, else for the default account.
  name: ""
  # For web identity on EKS: eks.amazonaws.com/role-arn.
  annotations: {}

# These need the Prometheus operator, and for the dashboards the sidecar of Grafana's chart.
monitoring:
  serviceMonitor: false
  rules: false
  dashboards: false
  # The labels by which Prometheus selects monitors and rules.
  labels: {}

# strict: a pod waits for a drained host, or another free one. Hosts with other taints count as drained.
# loose: it joins another pod of its shard, and stays there. Empty is strict, unless a loose release has pods that share a host.
spread: ""

clusterDomain: cluster.local
podAnnotations: {}
podLabels: {}
# Its fields replace those of the chart, which runs as user and group 65532. null removes one.
podSecurityContext: {}
# Jobs get only its nodeAffinity.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
