{{/* Names, labels and addresses that several templates must agree on. */}}

{{- define "holdfast.name" -}}
{{- $ofRelease := ternary .Release.Name (printf "%s-holdfast" .Release.Name) (contains "holdfast" .Release.Name) -}}
{{- .Values.fullnameOverride | default $ofRelease -}}
{{- end -}}

{{/* Selectors and volume claims cannot change, so these labels hold no version. */}}
{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end -}}

{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The metadata of a resource. Takes `root`, and optionally `suffix`, `labels` and `annotations`. */}}
{{- define "holdfast.metadata" -}}
metadata:
  name: {{ include "holdfast.name" .root }}{{ with .suffix }}-{{ . }}{{ end }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels:
    {{- merge (dict) (.labels | default dict) (include "holdfast.labels" .root | fromYaml) | toYaml | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}

{{- define "holdfast.secretName" -}}
{{- .Values.existingSecret | default (include "holdfast.name" .) -}}
{{- end -}}

{{- define "holdfast.scheme" -}}
{{- if .Values.tls.existingSecret }}https{{ else }}http{{ end -}}
{{- end -}}

{{/* The headless service. Each pod has a name below it. */}}
{{- define "holdfast.domain" -}}
{{ include "holdfast.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "holdfast.clientHost" -}}
{{ include "holdfast.name" . }}-client.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The fields by which a service is reached from outside. */}}
{{- define "holdfast.exposure" -}}
type: {{ .Values.service.type }}
{{- with .Values.service.externalTrafficPolicy }}
externalTrafficPolicy: {{ . }}
{{- end }}
{{- with .Values.service.loadBalancerSourceRanges }}
loadBalancerSourceRanges: {{ toJson . }}
{{- end }}
{{- end -}}

{{/* The claim of a pod's disk, counted from 0. The first has one name in all cases, so that a pod can gain disks. */}}
{{- define "holdfast.claim" -}}
data{{ if . }}-d{{ add1 . }}{{ end }}
{{- end -}}

{{/* The URL of an ingress, or nothing. Takes `root` and `host`. */}}
{{- define "holdfast.ingressUrl" -}}
{{- if .host }}{{ ternary "https" "http" .root.Values.ingress.https }}://{{ .host }}{{ end -}}
{{- end -}}

{{/* The settings that follow from other values, and then the user's own, as YAML with file keys. */}}
{{- define "holdfast.settings" -}}
{{- $ingress := .Values.ingress -}}
{{- $settings := dict "bind" "0.0.0.0" "shutdown_delay_s" 15 "secrets_without_tls" .Values.secretsWithoutTls -}}
{{- with .Values.trustedProxies }}{{ $_ := set $settings "trusted_proxies" . }}{{ end -}}
{{- with include "holdfast.ingressUrl" (dict "root" . "host" $ingress.s3.host) }}{{ $_ := set $settings "s3_advertise" . }}{{ end -}}
{{- with include "holdfast.ingressUrl" (dict "root" . "host" $ingress.console.host) }}{{ $_ := set $settings "rest_advertise" . }}{{ end -}}
{{- range $key, $value := .Values.settings }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- if $ingress.s3.bucketHosts -}}
{{- $_ := set $settings "base_domains" (append ($settings.base_domains | default list) $ingress.s3.host | uniq) -}}
{{- end -}}
{{- toYaml $settings -}}
{{- end -}}

{{/* What the pods of the nodes and of the Job have in common. */}}
{{- define "holdfast.pod" -}}
automountServiceAccountToken: false
# Kubernetes would set variables such as HOLDFAST_CLIENT_PORT, which a node reports as unknown settings.
enableServiceLinks: false
{{- $fields := dict "securityContext" .Values.podSecurityContext "imagePullSecrets" .Values.image.pullSecrets }}
{{- range $field, $value := merge $fields (pick .Values "nodeSelector" "tolerations" "priorityClassName") }}
{{- if $value }}
{{ dict $field $value | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "holdfast.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{/* A volume with some keys of a Secret. Takes `name`, `secret` and `keys`. */}}
{{- define "holdfast.secretVolume" -}}
- name: {{ .name }}
  secret:
    secretName: {{ .secret | quote }}
    # Mode 0440: the pod reads it by its fsGroup.
    defaultMode: 288
    items:
      {{- range .keys }}
      - { key: {{ . }}, path: {{ . }} }
      {{- end }}
{{- end -}}
