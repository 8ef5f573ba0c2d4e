{{- /* S3 and the console each have an Ingress, so that annotations such as a list of allowed networks can differ. */ -}}
{{- range $part, $port := dict "s3" "s3" "console" "rest" }}
{{- $ingress := get $.Values.ingress $part }}
{{- if $ingress.host }}
{{- $hosts := list $ingress.host }}
{{- if $ingress.bucketHosts }}{{ $hosts = append $hosts (printf "*.%s" $ingress.host) }}{{ end }}
{{- $annotations := merge (dict) $ingress.annotations $.Values.ingress.annotations }}
{{- if $.Values.tls.existingSecret }}{{ $_ := merge $annotations (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}{{ end }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "holdfast.metadata" (dict "root" $ "suffix" $part "annotations" $annotations) }}
spec:
  {{- with $.Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if $.Values.ingress.https }}
  tls:
    - hosts: {{ toJson $hosts }}
      {{- with $ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ include "holdfast.name" $ }}-client, port: { name: {{ $port }} } }
    {{- end }}
{{- end }}
{{- end }}
