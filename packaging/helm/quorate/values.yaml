# docs/operate/kubernetes.md describes bootstrapping, scaling, upgrades and lost volumes.

image:
  # Build packaging/Containerfile, and push it to a registry of yours. Both are required.
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Brokers. Their ids are those of their pods: 0, 1, 2, ...
replicas: 3
# How many of them vote in the metadata quorum when the cluster is bootstrapped; at most `replicas`.
voters: 3

# Settings of the brokers (docs/reference/configuration.md), such as `log.retention.ms: 3d`. The chart
# sets ids, listeners and directories itself. The replication factors, also of the internal topics, are 3
# unless there are fewer brokers. The admin is added to super.users. A new installation has
# auto.replica.rebalance.enable, and so has all that `helm template` or Argo CD renders.
settings: {}
# Further variables. Use them for settings that are secret, with valueFrom.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# text or json
logFormat: text

# A Secret of yours with the keys peer-secret, admin-password, and client.properties if clients authenticate.
# Empty: the chart generates one and keeps it. Tools that only render the chart (Argo CD,
# `helm template`) would generate another each time, and need this.
existingSecret: ""

logins:
  # true: clients authenticate with SCRAM. The user below is created when the cluster is bootstrapped, in any case.
  # Not set: off, but an upgrade of a cluster with logins is refused. Only false turns them off.
  enabled:
  admin: admin
  # With authentication, others than the admin may do only what ACLs allow (`quorate acl`).
  # false turns off the stored ACLs too.
  accessRules: true

tls:
  # true: TLS for clients and between brokers. Once it is on, only false turns it off.
  enabled:
  # A Secret with the key and the certificate chain in one file, and the CA's certificate. The
  # certificate names all brokers, and has the URI quorate:node:ID of each.
  existingSecret: ""
  keyAndChain: tls-combined.pem
  ca: ca.crt
  # Or let cert-manager make it, with an issuer such as {name: my-ca, kind: ClusterIssuer}.
  issuerRef: {}
  # Brokers require certificates of each other. See docs/operate/tls.md to change a running cluster.
  betweenBrokers: true

# Clients outside of Kubernetes: a load balancer for each broker, as POD.DOMAIN:9094. They have the
# same TLS and authentication as others.
external:
  enabled: false
  domain: ""
  # Allows this without logins. Whoever reaches a load balancer can then read and delete everything.
  unsafeNoLogins: false
  annotations: {}
  loadBalancerSourceRanges: []

# A schema registry at NAME-registry:8081 (docs/reference/registry.md). It has the same TLS and authentication
# as the brokers: without them, whoever reaches it may change every subject.
registry:
  enabled: false
  replicas: 2
  # With authentication: a Secret with the key client.properties, for a user of its own. Empty: the admin.
  existingSecret: ""
  # With TLS: a Secret like tls.existingSecret, whose certificate names the registry. Empty: the
  # brokers' one, which must name it too; that of tls.issuerRef does.
  tlsSecret: ""
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 1Gi

# The web console at NAME-console:8080 (docs/use/console.md). It needs logins.enabled, and has one pod.
console:
  enabled: false
  # Its address in browsers, such as https://tools.example/kafka. Route that to the Service with an
  # Ingress of yours, which passes on the host and the path unchanged.
  url: ""
  # A Secret with tls.crt and tls.key, to serve HTTPS. Or set unsafeNoTls, if the Ingress ends TLS.
  tlsSecret: ""
  unsafeNoTls: false
  readOnly: false
  # For users who log in with a password.
  mechanism: SCRAM-SHA-512
  # Single sign-on. The brokers need OAUTHBEARER in `settings`: sasl.enabled.mechanisms and sasl.oauthbearer.*.
  oidc:
    issuer: ""
    clientId: ""
    # A Secret with the key client-secret. Empty: a public client.
    existingSecret: ""
    # Besides openid and profile, such as offline_access.
    scopes: []
    # Further parameters of a login, each as NAME=VALUE, such as prompt=consent.
    parameters: []
  # If the provider has a private CA, mount its certificate, and name the file in SSL_CERT_FILE.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 1Gi

persistence:
  # Empty: the default class. Its disks must really write on fsync. Neither value can be changed by
  # an upgrade.
  storageClass: ""
  size: 20Gi

# A broker uses one core, and adapts to its memory limit.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

# required: never two brokers on one node. preferred: only if there are too few nodes. none.
antiAffinity: required
# Replaces the above.
affinity: {}
# Sets broker.rack to a label of the pod's node, so that the replicas of a partition are in different
# zones. A pod on a node without the label does not start.
rack:
  enabled: false
  nodeLabel: topology.kubernetes.io/zone
  # A ClusterRole that may get nodes. Without it, grant that to the service account yourself.
  createRole: true
# By default, brokers are spread over zones where that is possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
podAnnotations: {}
podLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities:
    drop: [ALL]

# RollingUpdate, or OnDelete to restart each broker yourself.
updateStrategy:
  type: RollingUpdate
# Time for clients to find a restarted broker, before the next one stops. Kubernetes 1.34.3 waits for it;
# 1.33.4 and earlier do not, because the pods start in parallel. The hook below works without it.
minReadySeconds: 30
# Before a broker stops, it waits until the other replicas have caught up and no other broker is
# stopping, but no longer than this: Kubernetes lets no pod refuse. 0: it does not wait.
canStopSeconds: 600
# The time for the shutdown itself, after that.
terminationGracePeriodSeconds: 60
# How long a broker may take to open its data.
startupSeconds: 900

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

networkPolicy:
  # Only brokers reach the peer port. The lists have NetworkPolicy peers; empty: everybody.
  enabled: false
  clientsFrom: []
  metricsFrom: []
  consoleFrom: []

metrics:
  # With ACLs, only scrapes with the brokers' admin.token get the names of topics and groups, and others get
  # pseudonyms. The PodMonitor and the console send it. This is a Secret of yours with the key admin-token.
  # Empty: the token is in the chart's own Secret; with existingSecret, there is none.
  tokenSecret: ""
  # The prometheus.io annotations on pods.
  annotations: true
  # For the Prometheus operator.
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  # The alerts of `quorate monitoring rules`, as a PrometheusRule.
  rules:
    enabled: false
    labels: {}
    # The job that scrapes these brokers and nothing else. Empty: that of the PodMonitor.
    job: ""
    # Where you keep the manual's troubleshooting page.
    runbookUrl: docs/operate/troubleshooting.md
  # The dashboards, as a ConfigMap for Grafana's sidecar. One release's serve all clusters.
  dashboards:
    enabled: false
    labels:
      grafana_dashboard: "1"
    # Empty: that of the release.
    namespace: ""

# Pods run no broker and keep their volumes, for `quorate cluster recover`.
maintenance: false

# "[::]" in a cluster with IPv6.
listenHost: 0.0.0.0
clusterDomain: cluster.local
fullnameOverride: ""
