{{- if include "redoubt.hasRole" . }}
{{- $name := include "redoubt.name" . }}
{{- $own := dig "serviceAccountName" "" (.Values.pod | default dict) }}
{{- if not $own }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "redoubt.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- /* Pods of the namespace may rely on these to pull their images. */}}
{{- with get (lookup "v1" "ServiceAccount" .Release.Namespace "default" | default dict) "imagePullSecrets" }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "redoubt.labels" . | nindent 4 }}
rules:
  # The number of pods tells a node whether it restarts or leaves for good.
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  {{- if eq (include "redoubt.kind" .) "ha" }}
  # After a change from mode standalone, the new pods have the first one come back as a node.
  - {apiGroups: [""], resources: [pods], resourceNames: [{{ $name }}-{{ dig "ordinals" "start" 0 (.Values.statefulSet | default dict) }}], verbs: [get, delete]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "redoubt.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-nodes}
subjects:
  - {kind: ServiceAccount, name: {{ tpl $own . | default (printf "%s-nodes" $name) }}}
{{- end }}
