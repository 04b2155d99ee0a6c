{{- $name := include "redoubt.name" . }}
{{- if and .Values.podDisruptionBudget (ne .Values.mode "standalone") }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "redoubt.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "redoubt.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "redoubt.selector" . | nindent 14 }}
    - from:
        - podSelector:
            matchLabels: {redoubt/job-of: {{ $name | quote }}}
      ports:
        - {port: redis}
        - {port: 6379}
    - ports:
        - {port: redis}
        - {port: 6379}
        - {port: sentinel}
        - {port: http}
      {{- with .Values.networkPolicy.allowFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
