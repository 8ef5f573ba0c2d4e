{{- /* Each secret is drawn once, and afterwards read back from Kubernetes. It outlives the release, as the volumes do. */ -}}
{{- if not .Values.existingSecret }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (include "holdfast.name" .) | dig "data" dict }}
apiVersion: v1
kind: Secret
{{ include "holdfast.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) }}
data:
  root-access-key: {{ get $kept "root-access-key" | default (printf "HF%s" (randAlphaNum 18 | upper) | b64enc) | quote }}
  {{- range list "root-secret-key" "admin-token" "cluster-secret" }}
  {{ . }}: {{ get $kept . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
