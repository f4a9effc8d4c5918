{{- $name := include "tessera.name" . }}
{{- /* Kubernetes would refuse the change too, but only after the resize Job has run. */}}
{{- $storage := toJson .Values.storage }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $installed := dig "metadata" "annotations" "tessera/storage" $storage $running }}
{{- if ne $installed $storage }}
{{- fail (printf "storage must stay %s. To grow the volumes, edit their claims" $installed) }}
{{- end }}
{{- $selector := include "tessera.selector" (list . "server") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "tessera.metadata" (list . "" "server") | nindent 2 }}
  annotations:
    tessera/storage: {{ quote $storage }}
    {{- /* Argo CD shows no NOTES.txt. Outside the pod template, a change restarts no pod. */}}
    {{- with include "tessera.warnings" . | trim }}
    tessera/warning: |- {{- nindent 6 . }}
    {{- end }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ include "tessera.pods" . }}
  # No node is ready before the others are there.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $selector) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include "tessera.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "tessera.pod" . | nindent 6 }}
      # Covers the failover and shutdown-timeout, and leaves time for the disk.
      terminationGracePeriodSeconds: 120
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- else }}
      # The scheduler ignores both spread constraints on Nodes that have no zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $selector | nindent 20 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: tessera
          {{- include "tessera.container" . | nindent 10 }}
          args:
            - server
            - /etc/tessera/tessera.conf
            - --from-env
            - requirepass=REDISCLI_AUTH
            - --from-env
            - primaryauth=REDISCLI_AUTH
            - --from-env
            - cluster-bus-secret=BUS_SECRET
            - --cluster-announce-ip
            - $(POD_IP)
            - --cluster-announce-hostname
            - $(POD_NAME).{{ include "tessera.nodes" . }}
            - --cluster-host-id
            - $(NODE_NAME)
            - --availability-zone
            - $(ZONE)
            {{- if include "tessera.looksUpZones" . }}
            # As a pattern, the file may be missing.
            - --include
            - /etc/tessera/$(NODE_NAME).zon[e]
            {{- end }}
            {{- if include "tessera.raisesMinimum" . }}
            # Not in the ConfigMap, which a pod of 0.4.0 reads if it restarts during an upgrade.
            - --min-sync-replicas-auto
            - "yes"
            {{- end }}
            {{- if not (hasKey .Values.config "io-threads") }}
            - --io-threads
            - $(CORES)
            {{- end }}
          env:
            {{- include "tessera.password" . | nindent 12 }}
            - name: BUS_SECRET
              valueFrom:
                secretKeyRef: {name: {{ include "tessera.authSecret" . | quote }}, key: bus-secret}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: CORES
              valueFrom:
                resourceFieldRef:
                  resource: {{ if .Values.resources.limits.cpu }}limits{{ else }}requests{{ end }}.cpu
                  divisor: "1"
          ports:
            - {name: cluster, containerPort: 6379}
            - {name: proxy, containerPort: 6380}
            - {name: bus, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # The Service stops sending new clients meanwhile.
            preStop: {sleep: {seconds: 3}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/tessera, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- include "tessera.tlsVolume" . | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
