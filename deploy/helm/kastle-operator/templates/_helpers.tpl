{{- define "kastle.selector" -}}
app.kubernetes.io/name: kastle-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kastle.labels" -}}
{{ include "kastle.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The name of roles and bindings outside the release's namespace, where releases must not collide. */}}
{{- define "kastle.roleName" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}
{{- end }}

{{/* The name of the role and the bindings with which the operator removes finalizers from a deleted namespace. */}}
{{- define "kastle.cleanupName" -}}
{{ include "kastle.roleName" . }}.cleanup
{{- end }}

{{- define "kastle.subjects" -}}
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}

{{/* The operator's permissions in each namespace that it watches. */}}
{{- define "kastle.namespacedRules" -}}
- apiGroups: [kastle.io]
  resources: [kastles, kastletopics, kastleusers, kastlemirrors]
  verbs: [get, list, watch, patch]
- apiGroups: [kastle.io]
  resources: [kastles/status, kastletopics/status, kastleusers/status, kastlemirrors/status]
  verbs: [patch, update]
# Owner references need this where the API server enforces permissions on them.
- apiGroups: [kastle.io]
  resources: [kastles/finalizers, kastletopics/finalizers, kastleusers/finalizers, kastlemirrors/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [configmaps, persistentvolumeclaims, secrets, services]
  verbs: [get, list, watch, create, update, patch, delete]
# Pods are created only in dry runs, which need the same permission.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, create, delete]
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [get]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors, prometheusrules]
  verbs: [get, create, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end }}
