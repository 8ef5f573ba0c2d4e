{{- /* The declared buckets and keys: a Secret for each key, the file for `holdfast apply`, and the Job that runs it. */ -}}
{{- $name := include "holdfast.name" . }}
{{- $url := printf "%s://%s" (include "holdfast.scheme" .) (include "holdfast.clientHost" .) }}
{{- $keys := dict }}
{{- $env := list }}
{{- range $key, $declared := .Values.keys }}
{{- $secret := $declared.existingSecret | default (printf "%s-key-%s" $name $key) }}
{{- $variable := printf "KEY_%s" (upper $key | replace "-" "_") }}
{{- /* `merge` drops the nulls of its second argument, and `apply` must see a null limit to refuse it. */}}
{{- $_ := set $keys $key (merge (omit $declared "existingSecret") (dict "id_env" (print $variable "_ID") "secret_env" (print $variable "_SECRET"))) }}
{{- range $suffix, $field := dict "_ID" "AWS_ACCESS_KEY_ID" "_SECRET" "AWS_SECRET_ACCESS_KEY" }}
{{- $env = append $env (dict "name" (print $variable $suffix) "valueFrom" (dict "secretKeyRef" (dict "name" $secret "key" $field))) }}
{{- end }}
{{- if not $declared.existingSecret }}
{{- $kept := lookup "v1" "Secret" $.Release.Namespace $secret | dig "data" dict }}
---
# The key stays in the cluster when it leaves the values, and so does this Secret.
apiVersion: v1
kind: Secret
{{ include "holdfast.metadata" (dict "root" $ "suffix" (print "key-" $key) "annotations" (dict "helm.sh/resource-policy" "keep")) }}
data:
  AWS_ACCESS_KEY_ID: {{ get $kept "AWS_ACCESS_KEY_ID" | default (printf "HF%s" (randAlphaNum 18 | upper) | b64enc) | quote }}
  AWS_SECRET_ACCESS_KEY: {{ get $kept "AWS_SECRET_ACCESS_KEY" | default (randAlphaNum 40 | b64enc) | quote }}
  AWS_ENDPOINT_URL_S3: {{ printf "%s:9000" $url | b64enc | quote }}
  AWS_REGION: {{ $.Values.settings.region | default "us-east-1" | b64enc | quote }}
{{- end }}
{{- end }}
{{- if or .Values.buckets $keys .Values.apply.tables }}
---
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (dict "root" . "suffix" "declared") }}
data:
  declared.json: {{ merge (dict "buckets" .Values.buckets "keys" $keys) .Values.apply.tables | toJson | quote }}
---
apiVersion: batch/v1
kind: Job
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{ include "holdfast.metadata" (dict "root" . "suffix" "apply" "annotations" $hook) }}
spec:
  # The command fails until the cluster serves. These retries span about a quarter of an hour.
  backoffLimit: 7
  # No retry mends a mistake in the file (2) or a wrong token (5).
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: { operator: In, values: [2, 5] }
  # The log shows what has changed, so it stays for a day.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      # With the nodes' component, their services would send requests to this pod.
      labels:
        {{- merge (dict "app.kubernetes.io/component" "apply") (include "holdfast.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      restartPolicy: Never
      volumes:
        - { name: declared, configMap: { name: {{ $name }}-declared } }
        {{- include "holdfast.secretVolume" (dict "name" "secret" "secret" (include "holdfast.secretName" .) "keys" (list "admin-token")) | nindent 8 }}
        {{- with .Values.tls.existingSecret }}
        {{- include "holdfast.secretVolume" (dict "name" "tls" "secret" . "keys" (list "ca.crt")) | nindent 8 }}
        {{- end }}
      containers:
        - name: apply
          {{- include "holdfast.container" . | nindent 10 }}
          args: [apply, --yes, /etc/holdfast/declared.json]
          env:
            - { name: HOLDFAST_REST_ENDPOINT, value: "{{ $url }}:9001" }
            - { name: HOLDFAST_ADMIN_TOKEN_FILE, value: /run/secrets/holdfast/admin-token }
            {{- if .Values.tls.existingSecret }}
            - { name: AWS_CA_BUNDLE, value: /run/secrets/tls/ca.crt }
            {{- end }}
            {{- with concat $env .Values.apply.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          resources:
            {{- toYaml .Values.apply.resources | nindent 12 }}
          volumeMounts:
            - { name: declared, mountPath: /etc/holdfast, readOnly: true }
            - { name: secret, mountPath: /run/secrets/holdfast, readOnly: true }
            {{- if .Values.tls.existingSecret }}
            - { name: tls, mountPath: /run/secrets/tls, readOnly: true }
            {{- end }}
{{- end }}
