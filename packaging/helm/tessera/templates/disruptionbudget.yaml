apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tessera.metadata" (list . "" "server") | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "tessera.selector" (list . "server") | nindent 6 }}
