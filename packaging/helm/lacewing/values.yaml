image:
  # Repository to which you pushed the image.
  repository: lacewing
  # Image tag. If empty, the chart's app version is used.
  tag: ""
  # Image pull policy.
  pullPolicy: IfNotPresent
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Number of nodes. Before you scale down, make the last node leave the cluster.
replicas: 3
# Confirms a change of `replicas` to this number that removes half of the pods or more. Their nodes must have left the cluster.
confirmScaleDownTo: 0
# Existing Secret with the keys `cookie` and `password`. If empty, the chart generates one.
existingSecret: ""
# Broker configuration, by dotted key. A change triggers a rolling restart.
config: {}
# Configuration keys whose values come from Secrets: `KEY: {name, key}`.
secretConfig: {}
# File contents by name, mounted in `/etc/lacewing/files`. A change triggers a rolling restart.
files: {}

tls:
  # Secret with `tls.crt` and `tls.key` for `mqtts` and `wss`. If empty, nodes use self-signed certificates.
  secret: ""
  # Require client certificates signed by that Secret's `ca.crt` on `mqtts` and `wss`. If false, the chart leaves their verification as it is configured.
  verifyClients: false
  # Secret with `tls.crt`, `tls.key` and `ca.crt` for TLS between nodes.
  clusterSecret: ""

# Ports of gateways and additional listeners: `{name, port, protocol}`. The default protocol is TCP.
extraPorts: []

external:
  # Names of the ports to expose through an external Service. If empty, that Service is not created.
  ports: []
  # Type of the external Service.
  type: LoadBalancer
  # `Local` preserves client IP addresses, which bans and access rules use.
  trafficPolicy: Local
  # Address ranges that the load balancer accepts. If empty, all addresses are accepted.
  sourceRanges: []
  # Annotations of the external Service.
  annotations: {}

routes:
  # TLSRoutes by port name: `{parentRefs, hostnames}`.
  tls: {}
  # TCPRoutes by port name: `{parentRefs}`.
  tcp: {}

storage:
  # Size of each node's volume, fixed at installation. A store may use half of it divided by the number of copies, and at least 1GB.
  size: 10Gi
  # StorageClass of the volumes. If empty, the default class is used.
  className: ""

# Resource requests and limits of each node.
resources: {requests: {cpu: 500m, memory: 256Mi}}
# Time allowed for a graceful shutdown. It must exceed `node.shutdown_timeout` plus `node.stop_delay`, which is 5 seconds unless `config` sets it.
terminationGracePeriodSeconds: 60
# How long a pod that is being deleted keeps running while the quorum depends on it. It is added to the grace period.
stopWaitSeconds: 86400
# Path of the readiness probe. With `/livez`, clients reach nodes that have no quorum, but also nodes that are starting or draining.
readinessPath: /readyz
# Pod security context. Set the user and group IDs to `null` if the platform assigns them.
podSecurityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
# Pod annotations.
podAnnotations: {}
# Additional pod labels.
podLabels: {}
# Kubernetes node label across which the pods are spread.
topologyKey: kubernetes.io/hostname
# Kubernetes node label of the zones across which the pods are also spread. If empty, zones are ignored.
zoneKey: topology.kubernetes.io/zone
# Pod label whose value becomes `cluster.replication.rack`. If empty, the chart sets no rack.
rackLabel: topology.kubernetes.io/zone
# Pod node selector.
nodeSelector: {}
# Pod affinity rules. If empty, pods prefer different values of `topologyKey`.
affinity: {}
# Pod tolerations.
tolerations: []
# Additional volumes, for example with a database's CA certificate.
extraVolumes: []
# Mounts for the additional volumes.
extraVolumeMounts: []
