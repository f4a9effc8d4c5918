apiVersion: v2
name: tessera
description: A durable Tessera cluster with autopilot, TLS, a password and the proxy port
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.30.0-0"
keywords: [redis, valkey, cluster]
