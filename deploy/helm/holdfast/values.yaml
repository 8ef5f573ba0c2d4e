# The manual's page docs/operate/helm.md explains how these values work together.

image:
  # Required: the repository to which you have pushed the image.
  repository: ""
  # Empty means the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Such as [{name: registry-login}].
  pullSecrets: []

# The number of nodes. After the first install, a change needs a command, too: see "Change the number of nodes".
replicas: 3
# Lowering `replicas` is refused unless this has the new number. Set it once the last pods are drained.
drainedTo: 0
# Whether the first pod founds a cluster if its volume is empty. Set it to false once the cluster runs: a first pod
# that has lost its volume then joins the others. This restarts no pod.
found: true

# Each node's volumes. Kubernetes does not let these change after the first install.
persistence:
  # The number of volumes of each pod. Each must be a disk of its own, and becomes a member of the cluster.
  disks: 1
  # The size of each volume.
  size: 100Gi
  # Empty means the default class. Prefer local disks, because Holdfast keeps three copies itself.
  storageClass: ""

# A Secret with the keys cluster-secret, admin-token, root-access-key and root-secret-key. Without it, the chart
# makes one. Argo CD and `helm template` need it, because they would draw new secrets at each run.
existingSecret: ""

masterKey:
  # A Secret with the key master-key, for encrypted objects. Without it, the cluster keeps that key on its own volumes.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager makes it. The nodes then serve S3 and REST over TLS.
  # The certificate must cover NAME-client.NAMESPACE.svc and *.NAME.NAMESPACE.svc.
  existingSecret: ""

# Whether the admin token and sign-ins are accepted over plain HTTP from other pods.
secretsWithoutTls: false
# The addresses or networks of the ingress controller. Whatever runs there can claim any client address.
trustedProxies: []

# Further settings of the nodes, by their file keys, such as {region: eu-1, cache_memory: 512MiB}.
# values.schema.json lists those that the chart leaves to you.
settings: {}

# Buckets by name, each with the settings of `holdfast apply`.
buckets: {}
# Access keys by name, each with the settings of `holdfast apply`. The chart puts the credentials into the Secret
# NAME-key-KEY, unless the key names an `existingSecret` with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
keys: {}
# The Job that runs `holdfast apply` after each install and upgrade.
apply:
  # The file's other tables, such as `users`, `roles` and `webhooks`.
  tables: {}
  # The variables that their fields ending in `_env` name.
  env: []
  resources:
    requests: { cpu: 100m, memory: 64Mi }
    limits: { memory: 256Mi }

# The service NAME-client, with S3 on port 9000, and REST and the console on 9001.
service:
  type: ClusterIP
  annotations: {}
  # For NodePort and LoadBalancer. `Local` keeps the addresses of clients, which `aws:SourceIp` and the audit log need.
  # Empty means `Cluster`, which replaces them by an address of Kubernetes. `trustedProxies` must not cover that one.
  externalTrafficPolicy: ""
  # For LoadBalancer: the networks that may connect, such as [203.0.113.0/24]. Empty means all.
  loadBalancerSourceRanges: []
  # Give the values above to a second service, NAME-s3, which has neither REST, the console nor /metrics.
  s3Only: false

# An Ingress is made for each host that is set. It needs `trustedProxies`.
ingress:
  className: ""
  # Whether clients reach the ingress over TLS.
  https: true
  # These are for ingress-nginx, which otherwise refuses bodies above 1 MiB and buffers the others.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
  s3:
    host: ""
    # Also serve BUCKET.HOST, as most SDKs ask by default. DNS and the certificate then need *.HOST.
    bucketHosts: false
    # Empty means the controller's default certificate.
    tlsSecret: ""
    annotations: {}
  console:
    host: ""
    tlsSecret: ""
    annotations: {}

# The next two need the Prometheus Operator. `labels` are those by which your Prometheus selects.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s
  # Scrape with the admin token, which adds the metrics of each bucket and user. It needs `tls` or `secretsWithoutTls`.
  withAdminToken: false
prometheusRule:
  # The rules see all clusters that a Prometheus scrapes, so enable them in one release only.
  enabled: false
  labels: {}
# The Grafana dashboard, as a ConfigMap for the sidecar of Grafana's chart.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
  annotations: {}

resources:
  requests: { cpu: 500m, memory: 1Gi }
  # A node sizes its cache and its limits for clients by this.
  limits: { memory: 4Gi }

# `required`: one node a machine. `preferred`: nodes may share a machine, and then fail together.
podAntiAffinity: required
# `ScheduleAnyway` spreads the pods evenly over zones if possible, and `DoNotSchedule` insists.
zoneSpread: ScheduleAnyway
nodeAffinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# Lets one machine be drained at a time, because two of an object's three copies must be up.
podDisruptionBudget:
  enabled: true

# With `OnDelete`, an upgrade replaces a pod only when you delete it.
updateStrategy: RollingUpdate
# How long after its start a pod counts as ready at the earliest. A rolling update or the drain of a machine waits
# for that. Meanwhile DNS drops the pod's old address, and the pod receives the writes that it missed.
minReadySeconds: 30

# Set a field to null to remove it, such as the three ids on OpenShift.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# NAME above: by default the release's name, with "-holdfast" unless it has that word. It cannot change later.
fullnameOverride: ""
statefulSetAnnotations: {}
podAnnotations: {}
podLabels: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
