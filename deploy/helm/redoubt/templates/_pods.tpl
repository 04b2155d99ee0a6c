{{- /* The parts that the pods of the nodes and of the jobs have in common. */}}

{{- define "redoubt.podBasics" }}
{{- with concat (dig "imagePullSecrets" list (.Values.global | default dict)) .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {name: {{ kindIs "string" . | ternary . (get (kindIs "map" . | ternary . dict) "name") }}}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  runAsNonRoot: true
  {{- if include "redoubt.choosesUser" . }}
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "redoubt.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- define "redoubt.secretMounts" }}
  {{- if .Values.auth.enabled }}
  - {name: password, mountPath: /password, readOnly: true}
  {{- end }}
  {{- if .Values.tls.enabled }}
  - {name: tls, mountPath: /tls, readOnly: true}
  {{- end }}
{{- end }}

{{- define "redoubt.secretVolumes" }}
  {{- if .Values.auth.enabled }}
  - name: password
    secret: {secretName: {{ include "redoubt.secret" . }}, defaultMode: 0440}
  {{- end }}
  {{- if .Values.tls.enabled }}
  - name: tls
    secret: {secretName: {{ required "tls.secret is missing" .Values.tls.secret }}, defaultMode: 0440}
  {{- end }}
{{- end }}
