{{- $s3Only := .Values.service.s3Only | default false -}}
# A name for each pod, by which the nodes find each other. The names must resolve before a pod is ready, because no
# pod is ready before all have joined.
apiVersion: v1
kind: Service
{{ include "holdfast.metadata" (dict "root" . "labels" (include "holdfast.selector" . | fromYaml)) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - { name: node, port: 9002, targetPort: node, protocol: TCP }
    - { name: gossip, port: 9002, targetPort: gossip, protocol: UDP }
    - { name: rest, port: 9001, targetPort: rest, protocol: TCP }
---
# For clients. Every pod takes every request.
apiVersion: v1
kind: Service
{{ include "holdfast.metadata" (dict "root" . "suffix" "client" "annotations" (ternary (dict) .Values.service.annotations $s3Only)) }}
spec:
  {{- ternary "type: ClusterIP" (include "holdfast.exposure" .) $s3Only | nindent 2 }}
  selector:
    {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - { name: s3, port: 9000, targetPort: s3, protocol: TCP, appProtocol: {{ include "holdfast.scheme" . }} }
    - { name: rest, port: 9001, targetPort: rest, protocol: TCP, appProtocol: {{ include "holdfast.scheme" . }} }
{{- if $s3Only }}
---
# Publishes S3 without the console and /metrics. The Job and the ingress still need those ports in the service above.
apiVersion: v1
kind: Service
{{ include "holdfast.metadata" (dict "root" . "suffix" "s3" "annotations" .Values.service.annotations) }}
spec:
  {{- include "holdfast.exposure" . | nindent 2 }}
  selector:
    {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - { name: s3, port: 9000, targetPort: s3, protocol: TCP, appProtocol: {{ include "holdfast.scheme" . }} }
{{- end }}
