{{- $name := include "redoubt.name" . }}
{{- $base := . }}
{{- define "redoubt.service" }}
type: {{ .Values.service.type }}
selector: {{- include "redoubt.selector" . | nindent 2 }}
ports:
  {{- $ports := dict "redis" 6379 }}
  {{- if eq (include "redoubt.kind" .) "ha" }}{{ $_ := set $ports "sentinel" 26379 }}{{ end }}
  {{- $_ := set $ports "http" 9121 }}
  {{- range $port := list "redis" "sentinel" "http" }}
  {{- with get $ports $port }}
  - name: {{ $port }}
    port: {{ . }}
    targetPort: {{ $port }}
    {{- with get $.Values.service.nodePorts $port }}
    nodePort: {{ . }}
    {{- end }}
  {{- end }}
  {{- end }}
{{- end }}
# Where nodes find each other, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "redoubt.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: 6379}
    - {name: nodes, port: 16379, targetPort: nodes}
{{- if ne .Values.mode "standalone" }}
---
# An address that stays and leads to any node, for the time in which DNS still has the pods' former addresses.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-seed
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "redoubt.selector" . | nindent 4 }}
  ports:
    - {name: nodes, port: 16379, targetPort: nodes}
{{- end }}
---
# Where clients go.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "redoubt.labels" . | nindent 4 }}
    redoubt/clients: "true"
    {{- with .Values.service.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- include "redoubt.with" (list . (include "redoubt.service" .) .Values.service.spec) | nindent 2 }}
{{- if and .Values.service.read (ne .Values.mode "standalone") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-read
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec:
  selector: {{- include "redoubt.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
{{- end }}
{{- if and .Values.external.enabled (ne .Values.mode "standalone") }}
{{- $first := dig "ordinals" "start" 0 (.Values.statefulSet | default dict) | int }}
{{- $numbers := untilStep $first (add $first (max (include "redoubt.replicas" .) (.Values.external.replicas | default 0)) | int) 1 }}
{{- /* Pods that this upgrade removes serve until their slots have moved. The next upgrade removes their Services. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $start := dig "spec" "ordinals" "start" 0 . | int }}
{{- $numbers = concat $numbers (untilStep $start (add $start (max .spec.replicas (dig "status" "replicas" 0 .)) | int) 1) | uniq }}
{{- end }}
{{- range $number := $numbers }}
{{- $pod := printf "%s-%d" $name $number }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  labels: {{- include "redoubt.labels" $base | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $pod }}.{{ $base.Values.external.domain }}
    {{- with $base.Values.external.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec: {{- include "redoubt.with" (list $base (include "redoubt.external" (list $base $pod)) $base.Values.external.spec) | nindent 2 }}
{{- end }}
{{- end }}
{{- define "redoubt.external" }}
type: LoadBalancer
externalTrafficPolicy: Local
publishNotReadyAddresses: true
selector:
  {{- include "redoubt.selector" (index . 0) | nindent 2 }}
  statefulset.kubernetes.io/pod-name: {{ index . 1 }}
ports:
  - {name: redis, port: 6379, targetPort: 6379}
{{- end }}
