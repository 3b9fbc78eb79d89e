apiVersion: v2
name: dunlin
description: A dunlin cluster, a realtime server for games, chat and live feeds
type: application
version: 0.2.0
appVersion: 0.2.0
# pod-index labels and the sleep of preStop hooks.
kubeVersion: ">=1.31.0-0"
