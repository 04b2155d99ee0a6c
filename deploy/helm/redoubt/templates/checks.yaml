{{- /* Changes that Helm refuses before it applies anything. */}}
{{- $name := include "redoubt.name" . }}
{{- with dig "data" "redis.conf" "" (lookup "v1" "ConfigMap" .Release.Namespace $name | default dict) }}
{{- $was := "standalone" }}
{{- if contains (printf "ha-peers %s-nodes." $name) . }}{{ $was = contains "cluster-enabled yes" . | ternary "cluster" "ha" }}{{ end }}
{{- $keepsData := and (eq $was "standalone") (eq (include "redoubt.kind" $) "ha") $.Values.persistence.enabled }}
{{- if and (ne $was (include "redoubt.kind" $)) (not $keepsData) }}
{{- fail (printf "changing mode from %s to %s would lose data: only standalone with persistence can become ha. Install a second release, and move the data with 'redoubt-server migrate' or a backup" $was $.Values.mode) }}
{{- end }}
{{- if and $keepsData (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-1" $name)) }}
{{- fail (printf "changing mode to ha would lose data: data-%s-1 is left of an earlier deployment. Delete all claims but data-%s-0 first" $name $name) }}
{{- end }}
{{- end }}
{{- $isOrdered := eq (dig "podManagementPolicy" "" (.Values.statefulSet | default dict)) "OrderedReady" }}
{{- if and $isOrdered .Release.IsInstall (ne .Values.mode "standalone") (or (eq .Values.mode "cluster") (not (include "redoubt.usesApi" .))) }}
{{- fail "podManagementPolicy OrderedReady needs mode ha and rbac.create: otherwise the first pod is not ready before it has met the others" }}
{{- end }}
