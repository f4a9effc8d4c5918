# docs/guides/kubernetes.md explains the chart.

image:
  # Build packaging/Dockerfile, and push it to your registry.
  repository: tessera
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# There are shards * (1 + replicas) + spares pods, and at least three, so that a majority survives.
shards: 3
# With three copies on three machines, any one may fail in any way. For fewer machines, set 1.
replicas: 2
# Writes are refused if fewer replicas would have them. At 0, a primary can go on as the only copy.
# auto: 1 once all shards have had three copies in sync, and 0 with `replicas: 1`.
minSyncReplicas: auto
# A spare replaces a pod whose machine is down, and lets autopilot separate copies that share one.
spares: 1
# Moves slots away from a shard that is much fuller or busier than the others. Set it for production.
balance: false

# maxmemory follows the memory limit. io-threads follows the CPU limit, or else the CPU request.
# More memory needs more storage.
resources:
  requests:
    cpu: 500m
  limits:
    memory: 1Gi

# Kubernetes cannot change these after the installation.
storage:
  # For each pod. Allow five times maxmemory, or simply four times the memory limit.
  size: 4Gi
  # Empty: the default class.
  className: ""

# More directives, such as `maxmemory-policy: allkeys-lru`. A list repeats its directive.
config: {}

auth:
  # A Secret with the keys `password` and `bus-secret`. Empty: the chart generates one.
  existingSecret: ""

tls:
  # A Secret with the keys `tls.crt`, `tls.key` and `ca.crt`. Empty: the chart generates one.
  existingSecret: ""
  # The lifetime of a generated certificate. An upgrade or a sync in its second half renews it.
  # Apple's systems refuse more than 825 days.
  days: 730
  # More names and addresses for it, such as those of a load balancer.
  extraNames: []
  extraIPs: []

# The Service for the proxy port.
service:
  type: ClusterIP
  annotations: {}

# The Job that sets the shape and drains pods during an upgrade or a rollback.
resize:
  # Without it, scaling in loses data.
  enabled: true
  # Keep it below helm's --timeout.
  timeoutSeconds: 270

dashboard:
  enabled: false
  allowActions: false
  # Names that browsers use, besides localhost and those of its Service.
  hosts: []

backup:
  enabled: false
  schedule: "17 3 * * *"
  keep: 7
  timeoutSeconds: 21600
  # Set either a PersistentVolumeClaim or s3.url.
  existingClaim: ""
  s3:
    # s3://bucket/prefix
    url: ""
    # A Secret whose keys are AWS_* variables.
    existingSecret: ""
    # Lets the Job ask the cloud's metadata or container address for credentials.
    instanceCredentials: false
  serviceAccountName: ""

# A Job template that restores with the claim or the S3 credentials of `backup`.
restore:
  # s3://bucket/prefix, or /backups/NAME on the claim.
  from: ""
  # Also applies the backup's shared users and settings.
  settings: false

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# For the dashboard and the Jobs.
toolAnnotations: {}
toolResources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 512Mi

# Before Kubernetes 1.35, helm reads the zones from the Nodes, which needs permission to list them.
lookupZones: true
clusterDomain: cluster.local

# For all pods.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
nodeSelector: {}
tolerations: []

# For the servers' pods.
podAnnotations: {}
podLabels: {}
priorityClassName: ""
affinity: {}
# Empty: pods prefer machines and zones that have the fewest of them.
topologySpreadConstraints: []
