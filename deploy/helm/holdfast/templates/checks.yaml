{{- /* Refuses values that would give a broken cluster, where the schema cannot say why. Renders nothing. */ -}}
{{- $name := include "holdfast.name" . -}}

{{- if not .Values.image.repository -}}
{{- fail "image.repository is not set. Push Holdfast's image to a registry that your cluster reaches, and name its repository" -}}
{{- end -}}

{{- /* Kubernetes adds 11 characters to a StatefulSet's name for a label, which may have 63. */ -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) -}}
{{- fail (printf "%q cannot name the pods. Set fullnameOverride to at most 52 letters, digits and dashes, with a letter first" $name) -}}
{{- end -}}

{{- $members := mul .Values.replicas .Values.persistence.disks -}}
{{- if gt $members 255 -}}
{{- fail (printf "each disk is a member, and a cluster has at most 255: replicas times persistence.disks is %d" $members) -}}
{{- end -}}

{{- if and .Values.service.externalTrafficPolicy (eq .Values.service.type "ClusterIP") -}}
{{- fail "service.externalTrafficPolicy needs service.type NodePort or LoadBalancer. Set the type, or remove the policy" -}}
{{- end -}}
{{- if and .Values.service.loadBalancerSourceRanges (ne .Values.service.type "LoadBalancer") -}}
{{- fail "service.loadBalancerSourceRanges would keep nobody out. Set service.type=LoadBalancer, or remove the ranges" -}}
{{- end -}}

{{- if and (or .Values.ingress.s3.host .Values.ingress.console.host) (not .Values.trustedProxies) -}}
{{- fail "an ingress needs trustedProxies: the network of the ingress controller's pods. Otherwise each client seems to have the controller's address, and to speak plain HTTP" -}}
{{- end -}}
{{- if and .Values.ingress.s3.host (eq .Values.ingress.s3.host .Values.ingress.console.host) -}}
{{- fail "ingress.s3.host and ingress.console.host must differ, because each needs all paths of its host" -}}
{{- end -}}
{{- if and .Values.ingress.s3.bucketHosts (not .Values.ingress.s3.host) -}}
{{- fail "ingress.s3.bucketHosts needs ingress.s3.host" -}}
{{- end -}}
{{- if and .Values.ingress.console.host (not .Values.ingress.https) (not .Values.secretsWithoutTls) -}}
{{- fail "nobody could sign in to a console over plain HTTP. Set ingress.https, or secretsWithoutTls on a network that you trust" -}}
{{- end -}}

{{- if and .Values.serviceMonitor.withAdminToken (not .Values.tls.existingSecret) (not .Values.secretsWithoutTls) -}}
{{- fail "the nodes would ignore the token of serviceMonitor.withAdminToken. Set tls.existingSecret, or secretsWithoutTls on a network that you trust" -}}
{{- end -}}

{{- /* Whoever brings the cluster's Secret may render without `lookup`, and would replace a key's secret at each run. */ -}}
{{- range $key, $declared := .Values.keys -}}
{{- if and $.Values.existingSecret (not $declared.existingSecret) -}}
{{- fail (printf "with existingSecret the chart makes no secrets. Set keys.%s.existingSecret, too" $key) -}}
{{- end -}}
{{- end -}}

{{- $replicas := int .Values.replicas -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int -}}
{{- if and (lt $replicas $running) (ne $replicas (int .Values.drainedTo)) -}}
{{- $leaving := list -}}
{{- range untilStep $replicas $running 1 }}{{ $leaving = append $leaving (printf "%s-%d" $name .) }}{{ end -}}
{{- fail (printf "lowering replicas from %d to %d stops nodes that may hold data. Run `holdfast cluster drain %s`, and then set drainedTo=%d" $running $replicas (join " " $leaving) $replicas) -}}
{{- end -}}
