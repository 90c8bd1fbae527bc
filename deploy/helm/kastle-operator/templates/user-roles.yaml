{{- if .Values.crds.install }}
# Kubernetes adds these rules to its own roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kastle-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [kastle.io]
    resources: [kastles, kastletopics, kastleusers, kastlemirrors]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kastle-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [kastle.io]
    resources: [kastles, kastletopics, kastleusers, kastlemirrors]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
{{- end }}
