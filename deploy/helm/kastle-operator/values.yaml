# The operator's image. Defaults to kastle-operator:APP-VERSION.
image: ""
# The image of new clusters that do not set spec.image. Defaults to kastle:APP-VERSION. A change does not affect
# existing clusters.
kastleImage: ""
imagePullPolicy: IfNotPresent
# Names of the Secrets with credentials for the registry of the operator's image.
imagePullSecrets: []

# The namespaces that the operator watches and has access to. Empty means all.
namespaces: []

crds:
  # Installs and upgrades the CRDs, and the ClusterRoles kastle-view and kastle-edit. Helm never deletes the CRDs. If a
  # Kubernetes cluster has several releases, enable this in only one.
  install: true

# One replica is active, and the others wait for its Lease.
replicas: 1
logLevel: info
resources:
  requests:
    # With much less, a busy Kubernetes node can starve the operator until its Lease expires.
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 256Mi

podLabels: {}
podAnnotations: {}
podSecurityContext: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
