image:
  # Required. An image built from deploy/Containerfile, usually with your application added.
  repository: ""
  # Empty: the chart's appVersion. Quote a tag such as "1.10", which YAML would read as 1.1.
  tag: ""
  pullPolicy: IfNotPresent

# Your application's container, if holdfast is to run as its sidecar. `image` above is then the plain holdfast image.
# It takes any field of a container, such as image, command, env, ports and readinessProbe. Needs Kubernetes 1.29.
application: {}

# Workers that connect to the pods over the network, at the Service NAME-workers:7400. `image` above is then the plain holdfast image.
# The Secret below also needs the keys worker.tokens, which the pods accept (one per line), and worker.token, which the workers present.
workers:
  enabled: false
  # An existing Secret with tls.crt and tls.key for the host NAME-workers, and ca.crt, as cert-manager creates it.
  tlsSecretName: ""
  # Instead of TLS, for a network that encrypts by itself.
  allowPlaintext: false
  # A Deployment for each entry. You can also deploy workers yourself.
  services: {}
  #  billing:
  #    container: {image: registry.example.com/billing:v1}   # any field of a container
  #    slots: 100
  #    only: "export*,report"   # serve only these tasks and tools; "!" excludes
  #    replicas: 2              # with maxReplicas, the minimum, which may be 0; null for your own autoscaler
  #    maxReplicas: 20          # needs KEDA, monitoring.enabled and keda.prometheusAddress
  #    service: billing         # by default the entry's name; a canary is a second entry of the same service
  #    build: v1                # the name of this version for holdfast build ramp; by default a digest of the code
  #    retired: false           # true: scale on the open runs that need this build; needs build and maxReplicas
  #    nodeSelector: {pool: a}  # or any other pod setting; see below

# Required. Kafka brokers, as a list of host:port or one string with commas.
bootstrapServers: ""

# The text of holdfast.conf, without secrets: --set-file config=holdfast.conf. Empty: the file in the image.
config: ""

# How PostgreSQL fails over without a loss; the pods then resume by themselves. Set it for every new installation.
#   storage: a service that replicates its storage synchronously, such as RDS Multi-AZ, Aurora, Cloud SQL or Neon
#   strict:  a synchronous standby under a cluster manager that fences the old primary, such as CloudNativePG or Patroni
# Empty: the section [failover] of the configuration. An existing installation also needs `holdfast failover mode`.
failoverMode: ""

secret:
  # An existing Secret with the keys postgres.dsn (a worker login) and admin.token.
  # Every key is a file in /run/secrets/holdfast, for options such as credential_file.
  name: holdfast
  # Further options to read from keys of the same name, such as kafka.sasl.password and redis.url.
  options: []

# null leaves the count to your own autoscaler, or to kubectl scale. Ignored when keda.enabled is set.
replicas: 2
# Time that steps have to finish when a pod stops. Sets pool.grace_ms.
drainSeconds: 10
# The longest that a stopping pod waits for tool calls that are within their timeout. Sets dispatch.grace_ms.
callDrainSeconds: 601
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# A job that runs before each installation and upgrade.
migration:
  enabled: true
  # An existing Secret whose key postgres.dsn is a login that can create roles and schemas.
  secretName: holdfast-migration
  # Arguments of `holdfast migrate`, such as [--shards, "4"], or [--accept-changes] to confirm an upgrade.
  args: []
  createTopics: true

# Run `holdfast replay` with the new image before an upgrade, which stops if an open run diverges.
replay:
  enabled: false

# Pod settings for these two jobs.
jobs:
  # Annotations of the jobs and their ConfigMaps, such as argocd.argoproj.io/hook. Each job can also have its own.
  hookAnnotations: {}
  # A service mesh's proxy must be a native sidecar: it then starts before the job's containers, and ends after them.
  podAnnotations:
    sidecar.istio.io/nativeSidecar: "true"
    config.alpha.linkerd.io/proxy-enable-native-sidecar: "true"
  podLabels: {}

# The HTTP API and web console.
console:
  enabled: false
  # An existing Secret with the keys postgres.dsn (an operator login) and api.operator_tokens.
  secretName: holdfast-console
  # Further options to read from it, such as api.viewer_tokens and api.viewer_dsn.
  secretOptions: []
  # Host names of your ingress. The Service's names are always accepted.
  hosts: []
  replicas: 1
  resources:
    requests: {cpu: 50m, memory: 64Mi}

# A ServiceMonitor and a PrometheusRule. Needs the Prometheus Operator.
monitoring:
  enabled: false
  alerts: true
  interval: 15s
  # Labels by which your Prometheus selects these objects.
  labels: {}

# Needs KEDA and monitoring.enabled.
keda:
  enabled: false
  prometheusAddress: ""
  # Further metadata and the TriggerAuthentication of both triggers, if Prometheus needs a login.
  metadata: {}
  authenticationRef: {}
  minReplicas: 2
  # `holdfast doctor` prints how many pods max_connections allows.
  maxReplicas: 4
  # Ready and executing runs per pod. Set it a little below a pod's handler slots.
  runsPerPod: 500
  # Unread Kafka records per pod.
  lagPerPod: 10000

# Pod settings for the pods alone.
pods: {}

# The remaining values are the pod settings, for the pods, the console and the jobs. Workers get only imagePullSecrets and the
# two security contexts. Override any of them under pods, console, jobs, migration, replay, workers or workers.services.NAME.
# Labels, annotations and security contexts are merged by key, and null removes a key. The extra* lists are joined, and other
# settings are replaced. The console has its own resources above, and so does your container in `application`.
resources:
  requests: {cpu: 250m, memory: 256Mi}
imagePullSecrets: []
serviceAccountName: ""
automountServiceAccountToken: false
runtimeClassName: ""
priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
# Unless this is set, the pods prefer different nodes.
# topologySpreadConstraints: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podSecurityContext:
  runAsNonRoot: true
  # Secrets are readable only through this group.
  fsGroup: 10001
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
