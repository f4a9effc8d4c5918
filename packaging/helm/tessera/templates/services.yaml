# Applications connect here, as to a standalone server.
apiVersion: v1
kind: Service
metadata:
  {{- include "tessera.metadata" (list . "" "proxy") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "tessera.selector" (list . "server") | nindent 4 }}
  ports:
    - {name: proxy, port: 6379, targetPort: proxy}
---
# The names of the pods. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "tessera.metadata" (list . "-nodes" "server") | nindent 2 }}
    tessera/job: {{ include "tessera.name" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "tessera.selector" (list . "server") | nindent 4 }}
  ports:
    - {name: cluster, port: 6379}
    - {name: bus, port: 16379}
    - {name: metrics, port: 9121}
