apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tessera.metadata" (list . "" "server") | nindent 2 }}
data:
  tessera.conf: |
    {{- include "tessera.config" . | nindent 4 }}
    # The first shape. Later the resize Job sets shared values, which outrank these.
    cluster-shards {{ .Values.shards }}
    cluster-replicas {{ .Values.replicas }}
  {{- if include "tessera.looksUpZones" . }}
  {{- range $node := (lookup "v1" "Node" "" "").items }}
  {{- with dig "metadata" "labels" "topology.kubernetes.io/zone" "" $node }}
  {{ $node.metadata.name }}.zone: availability-zone {{ . }}
  {{- end }}
  {{- end }}
  {{- end }}
