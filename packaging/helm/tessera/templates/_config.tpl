{{/* Takes a quantity such as 1.5Gi, and returns it in MiB. */}}
{{- define "tessera.mib" -}}
{{- $unit := regexFind "[MGT]i?" . -}}
{{- $units := dict "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 -}}
{{ divf (mulf (trimSuffix $unit .) (get $units $unit)) 0x1p20 | int }}
{{- end -}}

{{/* Three quarters of the limit after 64 MiB. The rest is for fragmentation and buffers. */}}
{{- define "tessera.maxmemory" -}}
{{- $mib := include "tessera.mib" .Values.resources.limits.memory | int -}}
{{- if lt $mib 128 -}}
{{- fail "resources.limits.memory must be at least 128Mi" -}}
{{- end -}}
{{ div (mul (sub $mib 64) 3) 4 }}mb
{{- end -}}

{{/* The directives that the chart depends on. */}}
{{- define "tessera.fixedConfig" -}}
{{- $nodes := include "tessera.nodes" . -}}
dir /data
port 0
tls-port 6379
tls-proxy-port 6380
metrics-port 9121
tls-cert-file /tls/tls.crt
tls-key-file /tls/tls.key
tls-ca-cert-file /tls/ca.crt
tls-cluster yes
tls-replication yes
cluster-enabled yes
cluster-autopilot yes
# The first name may resolve to only some pods. The second keeps them from founding two clusters.
cluster-seeds {{ $nodes }}:6379 {{ include "tessera.name" . }}-0.{{ $nodes }}:6379
{{- end -}}

{{/* A change of this text restarts the pods, so the shape is not part of it. */}}
{{- define "tessera.config" -}}
{{- $fixed := include "tessera.fixedConfig" . -}}
{{- $reserved := list "requirepass" "primaryauth" "masterauth" "cluster-bus-secret" "daemonize"
  "cluster-shards" "cluster-replicas" "cluster-host-id" "availability-zone" "cluster-port"
  "cluster-announce-ip" "cluster-announce-hostname" -}}
{{ $fixed }}
tls-auth-clients no
tls-auto-reload-interval 10
{{- if .Values.balance }}
cluster-balance yes
{{- end }}
# The certificate has the pods' names, but not their addresses.
cluster-preferred-endpoint-type hostname
cluster-databases 16
target-sync-replicas -1
{{- with int .Values.minSyncReplicas }}
{{- if gt . (int $.Values.replicas) }}
{{- fail "minSyncReplicas exceeds replicas, so every write would be refused" }}
{{- end }}
min-sync-replicas {{ . }}
{{- end }}
appendonly yes
appendfsync always
save ""
shutdown-timeout 30
maxmemory {{ include "tessera.maxmemory" . }}
{{- range $directive, $values := .Values.config }}
{{- if or (has $directive $reserved) (regexMatch (printf "(?m)^%s " $directive) $fixed) }}
{{- fail (printf "config.%s is set by the chart" $directive) }}
{{- end }}
{{- range ternary $values (list $values) (kindIs "slice" $values) }}
{{- if kindIs "bool" . }}
{{ $directive }} {{ ternary "yes" "no" . }}
{{- else if and (kindIs "string" .) . }}
{{ $directive }} {{ . }}
{{- else }}
{{ $directive }} {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
Not empty if the nodes raise min-sync-replicas by themselves. An image before 0.5.0 cannot, and a
limit on the in-sync set may leave no room for a minimum.
*/}}
{{- define "tessera.raisesMinimum" -}}
{{- $isOld := regexMatch "^v?0[.][0-4]([^0-9]|$)" (toString .Values.image.tag) -}}
{{- $own := pick .Values.config "min-sync-replicas" "target-sync-replicas" -}}
{{- $isAll := eq (toString (get $own "target-sync-replicas")) "-1" -}}
{{- if $isAll }}{{ $own = omit $own "target-sync-replicas" }}{{ end -}}
{{- if and (eq (toString .Values.minSyncReplicas) "auto") (not $isOld) (not $own) -}}
true
{{- end -}}
{{- end -}}

{{/* Not empty if pods may lack the label with their Node's zone. */}}
{{- define "tessera.looksUpZones" -}}
{{- if and .Values.lookupZones (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) -}}
true
{{- end -}}
{{- end -}}
