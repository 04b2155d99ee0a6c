{{- /* The pod of a job that backs up or restores: (list context values words). */}}
{{- define "redoubt.job" }}
{{- $values := index . 1 }}
{{- $words := index . 2 }}
{{- $s3 := $values.s3 | default dict }}
{{- with index . 0 }}
{{- $name := include "redoubt.name" . }}
{{- $saves := eq (first $words) "backup" }}
{{- if eq (empty $values.claim) (empty $s3.url) }}{{ fail (printf "set one of %s.claim and %s.s3.url" (first $words) (first $words)) }}{{ end }}
restartPolicy: Never
automountServiceAccountToken: false
{{- with $s3.serviceAccount }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- include "redoubt.podBasics" . }}
containers:
  - name: {{ first $words }}
    image: {{ include "redoubt.image" . | quote }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    command: [redoubt-server]
    args:
      {{- toYaml $words | nindent 6 }}
      - {{ .Values.tls.enabled | ternary "rediss" "redis" }}://default:@{{ $name }}.{{ .Release.Namespace }}.svc:{{ include "redoubt.servicePort" . }}
      - {{ list (tpl ($s3.url | default "/backups") . | trimSuffix "/") $values.name | compact | join "/" | quote }}
      {{- range list "users" "settings" }}
      {{- if get $values . }}
      - --{{ . }}
      {{- end }}
      {{- end }}
      {{- if .Values.tls.enabled }}
      {{- toYaml (list "--cacert" "/tls/ca.crt" "--cert" "/tls/tls.crt" "--key" "/tls/tls.key") | nindent 6 }}
      {{- end }}
    env:
      - {name: TMPDIR, value: /backups}
      {{- if .Values.auth.enabled }}
      - {name: REDOUBT_PASSWORD_FILE, value: /password/{{ include "redoubt.secretKey" . }}}
      {{- end }}
      {{- with $s3.endpoint }}
      - {name: AWS_ENDPOINT_URL, value: {{ quote . }}}
      {{- end }}
      {{- with $s3.region }}
      - {name: AWS_REGION, value: {{ quote . }}}
      {{- end }}
    {{- if and $s3.url (or $s3.secret (not $s3.serviceAccount)) }}
    envFrom:
      - secretRef: {name: {{ tpl (required (printf "%s.s3.secret is missing" (first $words)) $s3.secret) . }}}
    {{- end }}
    securityContext: {{- include "redoubt.containerSecurity" . | nindent 6 }}
    resources: {{- toYaml ($values.resources | default dict) | nindent 6 }}
    volumeMounts:
      - {name: backups, mountPath: /backups, readOnly: {{ not $saves }}}
      {{- include "redoubt.secretMounts" . | indent 4 }}
volumes:
  - name: backups
    {{- if $values.claim }}
    persistentVolumeClaim: {claimName: {{ tpl $values.claim . }}}
    {{- else }}
    emptyDir: {}
    {{- end }}
  {{- include "redoubt.secretVolumes" . }}
{{- end }}
{{- end }}

{{- define "redoubt.jobTemplate" }}
{{- $root := index . 0 }}
metadata:
  # Not the labels of the nodes, or Services would lead here.
  labels:
    {{- $own := dict "redoubt/job-of" (include "redoubt.name" $root) }}
    {{- toYaml (merge $own (get (index . 1) "podLabels" | default dict) ($root.Values.labels | default dict)) | nindent 4 }}
  {{- with get (index . 1) "podAnnotations" }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- include "redoubt.with" (list $root (include "redoubt.job" .) (get (index . 1) "pod" | default dict)) | nindent 2 }}
{{- end }}

{{- $name := include "redoubt.name" . | trunc 44 | trimSuffix "-" }}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "redoubt.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "17 3 * * *" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # No further job starts while one runs.
      activeDeadlineSeconds: {{ $backup.deadlineSeconds | default 21600 | int }}
      template:
        {{- $words := list "backup" "--keep" ($backup.keep | default 7 | int | toString) "--wait" "60" "--from" }}
        {{- include "redoubt.jobTemplate" (list . $backup $words) | indent 8 }}
{{- end }}
{{- $restore := .Values.restore | default dict }}
{{- if $restore.enabled }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels: {{- include "redoubt.labels" . | nindent 4 }}
  annotations:
    {{- if include "redoubt.seesCluster" . }}
    helm.sh/hook: post-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- else }}
    # Argo CD would run a hook after every sync, and so bring deleted keys back. A plain Job runs once, here when the nodes are ready.
    argocd.argoproj.io/sync-wave: "1"
    {{- end }}
spec:
  backoffLimit: {{ $restore.merge | default false | ternary 3 0 }}
  template:
    {{- $words := list "restore" ($restore.merge | default false | ternary "--merge" "") "--wait" "600" "--to" | compact }}
    {{- include "redoubt.jobTemplate" (list . $restore $words) | indent 4 }}
{{- end }}
