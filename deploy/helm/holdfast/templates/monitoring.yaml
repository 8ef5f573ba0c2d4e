{{- /* The files below files/ are symbolic links, so that the alerts and the dashboard each have one source. */ -}}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "holdfast.metadata" (dict "root" . "labels" .Values.serviceMonitor.labels) }}
spec:
  # Only the headless service has these labels, so each pod is scraped once.
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
  endpoints:
    {{- /* With the token, a scrape counts each bucket in the whole cluster. Only that of the first pod does. */}}
    {{- range $firstPod := ternary (list "keep" "drop") (list "") .Values.serviceMonitor.withAdminToken }}
    - port: rest
      path: /metrics
      {{- if eq $firstPod "drop" }}
      params: { sizes: ["false"] }
      {{- end }}
      scheme: {{ include "holdfast.scheme" $ }}
      interval: {{ $.Values.serviceMonitor.interval }}
      {{- with $.Values.tls.existingSecret }}
      tlsConfig:
        serverName: {{ include "holdfast.clientHost" $ }}
        ca:
          secret: { name: {{ quote . }}, key: ca.crt }
      {{- end }}
      {{- if $.Values.serviceMonitor.withAdminToken }}
      authorization:
        credentials: { name: {{ include "holdfast.secretName" $ | quote }}, key: admin-token }
      {{- end }}
      relabelings:
        {{- with $firstPod }}
        - { action: {{ . }}, sourceLabels: [__meta_kubernetes_pod_name], regex: {{ include "holdfast.name" $ }}-0 }
        {{- end }}
        # The dashboard and the alerts tell clusters apart by `job`. A pod keeps its name, but not its address.
        - { action: replace, targetLabel: job, replacement: "{{ $.Release.Namespace }}/{{ include "holdfast.name" $ }}" }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
    {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "holdfast.metadata" (dict "root" . "labels" .Values.prometheusRule.labels) }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (dict "root" . "suffix" "dashboard" "labels" .Values.dashboard.labels "annotations" .Values.dashboard.annotations) }}
data:
  holdfast.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
