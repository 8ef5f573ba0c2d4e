{{- /* Settings for a node whose volume is empty. They are not in the pod's template, where a change would restart every node. */ -}}
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (dict "root" . "suffix" "founding") }}
data:
  {{- $domain := include "holdfast.domain" . }}
  {{- if .Values.found }}
  # The pod that finds its own name first founds the cluster. The second name stands for all pods.
  HOLDFAST_JOIN: {{ include "holdfast.name" . }}-0.{{ $domain }}:9002,{{ $domain }}:9002
  HOLDFAST_CLUSTER_OF: {{ mul .Values.replicas .Values.persistence.disks | quote }}
  {{- else }}
  HOLDFAST_JOIN: {{ $domain }}:9002
  {{- end }}
