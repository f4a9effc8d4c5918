{{- /*
The Job runs before any change that may remove pods. Otherwise it runs afterwards, so that an upgrade
can repair a cluster that is down. It names the pods that stay, since a rollback runs it unchanged.
*/}}
{{- $name := include "tessera.name" . }}
{{- $pods := include "tessera.pods" . | int }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $keepsPods := and $running (le (int $running.spec.replicas) $pods) }}
{{- if .Values.resize.enabled }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tessera.metadata" (list . "-resize" "resize") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if $keepsPods }}post{{ else }}pre{{ end }}-upgrade,pre-rollback
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .Values.resize.timeoutSeconds }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "tessera.selector" (list . "resize") | nindent 8 }}
      annotations: {{- toYaml .Values.toolAnnotations | nindent 8 }}
    spec:
      {{- include "tessera.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: resize
          {{- include "tessera.container" . | nindent 10 }}
          args:
            - cluster
            - resize
            - {{ include "tessera.address" . }}
            - {{ quote .Values.shards }}
            - {{ quote .Values.replicas }}
            {{- range until $pods }}
            - {{ $name }}-{{ . }}
            {{- end }}
            {{- include "tessera.tlsArgs" . | nindent 12 }}
          env: {{- include "tessera.password" . | nindent 12 }}
          resources: {{- toYaml .Values.toolResources | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes: {{- include "tessera.tlsVolume" . | nindent 8 }}
{{- else if and $running (not $keepsPods) }}
{{- fail "Scaling in needs resize.enabled, which drains the pods first" }}
{{- end }}
