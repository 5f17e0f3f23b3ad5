{{- include "holdfast.defaults" . }}
{{- if regexMatch `(?m)^grace_ms\s*=` (include "holdfast.config" .) }}
{{- fail "remove grace_ms from config and set drainSeconds or callDrainSeconds, so that Kubernetes waits long enough" }}
{{- end }}
{{- if (include "holdfast.config" .) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}
  labels: {{- include "holdfast.selector" (dict "root" . "component" "pod") | nindent 4 }}
data:
  holdfast.conf: {{ toJson (include "holdfast.config" .) }}
{{- end }}
