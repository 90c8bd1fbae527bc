apiVersion: v2
name: kastle-operator
description: Runs Kastle clusters, topics and users as Kubernetes resources.
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.31.0-0"
keywords: [kafka, kastle, operator]
