{{- /* The witness is a pod like the servers', with their labels, so that it is spread, protected and found with them. */}}
{{- if eq .Values.mode "witness" }}
{{- $name := include "redoubt.name" . }}
{{- $own := .Values.witness | default dict }}
{{- /* omit copies the context, which the other templates share. */}}
{{- $context := set (omit .) "isWitness" true }}
{{- $set := include "redoubt.with" (list . (include "redoubt.set" $context) .Values.statefulSet) | fromYaml }}
{{- $_ := set $set "replicas" 1 }}
{{- $_ := set $set.selector.matchLabels "redoubt/role" "witness" }}
{{- $_ := set $set.template.metadata.labels "redoubt/role" "witness" }}
{{- $pod := $set.template.spec }}
{{- range $set.volumeClaimTemplates }}
{{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" .metadata.name "emptyDir" dict)) }}
{{- end }}
{{- $_ := unset $set "volumeClaimTemplates" }}
{{- $server := first $pod.containers }}
{{- $joining := printf "$(POD_NAME).%s-nodes.$(POD_NAMESPACE).svc:6379,%s-seed.$(POD_NAMESPACE).svc:6379" $name $name }}
{{- $_ := set $server "args" (concat $server.args (list "--ha-witness" "yes" "--ha-joining" $joining "--maxmemory" "0" "--io-threads" "1")) }}
{{- $_ := set $server "resources" ($own.resources | default dict) }}
{{- /* Services lead to the port by its name, so clients stay with the servers. */}}
{{- range $server.ports }}{{ if eq .name "redis" }}{{ $_ := set . "name" "forwarded" }}{{ end }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | trunc 44 | trimSuffix "-" }}-witness
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec: {{- include "redoubt.with" (list . (toYaml $set) ($own.statefulSet | default dict)) | nindent 2 }}
{{- end }}
