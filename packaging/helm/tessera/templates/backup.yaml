{{- $backup := .Values.backup }}
{{- $tasks := dict "backup" $backup.enabled "restore" .Values.restore.from }}
{{- range $task, $isWanted := $tasks }}
{{- with and $isWanted $ }}
{{- if eq (empty $backup.existingClaim) (empty $backup.s3.url) }}
{{- fail "Set exactly one of backup.existingClaim and backup.s3.url" }}
{{- end }}
{{- $hasLogin := or $backup.s3.existingSecret $backup.s3.instanceCredentials $backup.serviceAccountName }}
{{- if and $backup.s3.url (not $hasLogin) }}
{{- fail "backup.s3.url needs s3.existingSecret, s3.instanceCredentials or serviceAccountName" }}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "tessera.metadata" (list . (print "-" $task) $task) | nindent 2 }}
spec:
  {{- if eq $task "restore" }}
  # Only a template for `kubectl create job --from`, so that no upgrade repeats a restore.
  suspend: true
  schedule: "@yearly"
  {{- else }}
  schedule: {{ quote $backup.schedule }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template:
        metadata:
          labels: {{- include "tessera.selector" (list . $task) | nindent 12 }}
          annotations: {{- toYaml .Values.toolAnnotations | nindent 12 }}
        spec:
          {{- include "tessera.pod" . | nindent 10 }}
          restartPolicy: Never
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          containers:
            - name: {{ $task }}
              {{- include "tessera.container" . | nindent 14 }}
              args:
                - cluster
                - {{ $task }}
                - {{ include "tessera.address" . }}
                {{- if eq $task "restore" }}
                - {{ quote .Values.restore.from }}
                {{- if .Values.restore.settings }}
                - --settings
                {{- end }}
                {{- else }}
                - {{ $backup.s3.url | default (print "/backups/" (include "tessera.name" .)) | quote }}
                - --keep
                - {{ quote $backup.keep }}
                {{- end }}
                {{- if and $backup.s3.url $backup.s3.instanceCredentials }}
                - --instance-credentials
                {{- end }}
                {{- include "tessera.tlsArgs" . | nindent 16 }}
              env: {{- include "tessera.password" . | nindent 16 }}
              {{- with $backup.s3.existingSecret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              resources: {{- toYaml .Values.toolResources | nindent 16 }}
              volumeMounts:
                - {name: tls, mountPath: /tls, readOnly: true}
                {{- if $backup.existingClaim }}
                - {name: backups, mountPath: /backups}
                {{- end }}
          volumes:
            {{- include "tessera.tlsVolume" . | nindent 12 }}
            {{- with $backup.existingClaim }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote . }}}
            {{- end }}
{{- end }}
{{- end }}
