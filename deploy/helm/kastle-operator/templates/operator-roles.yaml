apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kastle.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kastle.roleName" . | quote }}
  labels: {{- include "kastle.labels" . | nindent 4 }}
rules:
  # For the zone of a broker's pod.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  {{- if .Values.namespaces }}
  # To tell a deleted namespace from a missing permission.
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: {{ toJson .Values.namespaces }}
    verbs: [get]
  {{- else }}
  {{- include "kastle.namespacedRules" . | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "kastle.roleName" . | quote }}
  labels: {{- include "kastle.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "kastle.roleName" . | quote }}
{{ include "kastle.subjects" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}-lease
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kastle.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}-lease
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kastle.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .Release.Name }}-lease
{{ include "kastle.subjects" . }}
{{- if .Values.namespaces }}
---
# The operator binds this role in a watched namespace, where the binding outlasts its Role during a deletion.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "kastle.cleanupName" . | quote }}
  labels: {{- include "kastle.labels" . | nindent 4 }}
rules:
  - apiGroups: [kastle.io]
    resources: [kastles, kastletopics, kastleusers, kastlemirrors]
    verbs: [get, list, watch, patch]
  - apiGroups: [kastle.io]
    resources: [kastletopics/status, kastleusers/status, kastlemirrors/status]
    verbs: [patch]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [rolebindings]
    resourceNames: [{{ include "kastle.cleanupName" . | quote }}]
    verbs: [get, patch, delete]
{{- end }}
{{- range .Values.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "kastle.roleName" $ | quote }}
  namespace: {{ . | quote }}
  labels: {{- include "kastle.labels" $ | nindent 4 }}
rules:
  {{- include "kastle.namespacedRules" $ | nindent 2 }}
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [rolebindings]
    resourceNames: [{{ include "kastle.cleanupName" $ | quote }}]
    verbs: [get, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "kastle.roleName" $ | quote }}
  namespace: {{ . | quote }}
  labels: {{- include "kastle.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "kastle.roleName" $ | quote }}
{{ include "kastle.subjects" $ }}
{{- end }}
