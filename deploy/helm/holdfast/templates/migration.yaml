{{- include "holdfast.defaults" . }}
{{- if .Values.migration.enabled }}
{{- $name := printf "%s-migration" (include "holdfast.name" .) }}
{{- $pod := dict "root" . "component" "migration" "configMap" $name "secret" .Values.migration.secretName "options" (list "postgres.dsn") }}
{{- if (include "holdfast.config" .) }}
# Hooks run before the release's own ConfigMap is created or updated.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.selector" $pod | nindent 4 }}
  annotations: {{- include "holdfast.hook" (dict "pod" $pod "events" "pre-install,pre-upgrade" "weight" -1) | nindent 4 }}
data:
  holdfast.conf: {{ toJson (include "holdfast.config" .) }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.selector" $pod | nindent 4 }}
  annotations: {{- include "holdfast.hook" (dict "pod" $pod "events" "pre-install,pre-upgrade" "weight" 0) | nindent 4 }}
spec:
  backoffLimit: 3
  template:
    {{- include "holdfast.pod" $pod | nindent 4 }}
      restartPolicy: Never
      {{ ternary "initContainers" "containers" .Values.migration.createTopics }}:
        - name: migrate
          args: {{ prepend .Values.migration.args "migrate" | toJson }}
          {{- include "holdfast.container" $pod | nindent 10 }}
      {{- if .Values.migration.createTopics }}
      containers:
        - name: topics
          args: [topics, apply]
          {{- include "holdfast.container" $pod | nindent 10 }}
      {{- end }}
{{- end }}
