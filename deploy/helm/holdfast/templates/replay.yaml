{{- include "holdfast.defaults" . }}
{{- if .Values.replay.enabled }}
{{- $name := printf "%s-replay" (include "holdfast.name" .) }}
{{- $pod := dict "root" . "component" "replay" "configMap" $name }}
{{- if (include "holdfast.config" .) }}
# The release's own ConfigMap still has the old configuration.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.selector" $pod | nindent 4 }}
  annotations: {{- include "holdfast.hook" (dict "pod" $pod "events" "pre-upgrade" "weight" -1) | nindent 4 }}
data:
  holdfast.conf: {{ toJson (include "holdfast.config" .) }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.selector" $pod | nindent 4 }}
  # After the migration.
  annotations: {{- include "holdfast.hook" (dict "pod" $pod "events" "pre-upgrade" "weight" 1) | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    {{- include "holdfast.pod" $pod | nindent 4 }}
      restartPolicy: Never
      {{- if .Values.application }}
      initContainers:
        - {{ include "holdfast.application" (dict "pod" $pod "fields" (dict "restartPolicy" "Always")) }}
      {{- end }}
      containers:
        - name: replay
          args: [replay]
          {{- include "holdfast.container" $pod | nindent 10 }}
{{- end }}
