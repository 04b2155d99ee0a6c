{{- $name := include "redoubt.name" . }}
{{- define "redoubt.endpoint" }}
port: http
interval: {{ .Values.metrics.interval }}
{{- if .Values.auth.enabled }}
basicAuth:
  username: {name: {{ include "redoubt.name" . }}{{ if .Values.auth.existingSecret }}-metrics{{ end }}, key: username}
  password: {name: {{ include "redoubt.secret" . }}, key: {{ include "redoubt.secretKey" . }}}
{{- end }}
{{- end }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "redoubt.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "redoubt.selector" . | nindent 6 }}
      redoubt/clients: "true"
  endpoints:
    - {{- include "redoubt.with" (list . (include "redoubt.endpoint" .) .Values.metrics.endpoint) | nindent 6 }}
{{- end }}
{{- if .Values.metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "redoubt.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $own := printf "{namespace=%q,service=%q}" .Release.Namespace $name }}
  {{- $text := .Files.Get "files/rules.yaml" | replace `{job=~".*redoubt.*"}` $own }}
  {{- /* Only with the chart's ServiceMonitor is it sure that the targets have these labels. */}}
  {{- if .Values.metrics.serviceMonitor }}
  {{- $text = regexReplaceAll `expr: count by .* unless .*` $text "expr: absent(up{})" }}
  {{- $text = regexReplaceAll ` and on \(job, instance\) \(up.*` $text "" | replace "{}" $own }}
  {{- end }}
  {{- $groups := ($text | fromYaml).groups }}
  {{- $backup := .Values.backup | default dict }}
  {{- if $backup.enabled }}
  {{- $hours := $backup.alertAfterHours | default 26 | int }}
  {{- $rules := .Files.Get "files/backup-rules.yaml" | replace "> 26" (printf "> %d" $hours) | replace "26h" (printf "%dh" $hours) }}
  {{- $groups = concat $groups ($rules | replace "{}" $own | fromYaml).groups }}
  {{- end }}
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- if .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "redoubt.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  redoubt.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
