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
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  holdfast.conf: {{ toJson (include "holdfast.config" .) }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.selector" $pod | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "1" # after the migration
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "holdfast.pod" $pod | nindent 4 }}
      restartPolicy: Never
      {{- if .Values.application }}
      initContainers:
        - {{ include "holdfast.application" (dict "root" . "fields" (dict "restartPolicy" "Always")) }}
      {{- end }}
      containers:
        - name: replay
          args: [replay]
          {{- include "holdfast.container" $pod | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
{{- end }}
