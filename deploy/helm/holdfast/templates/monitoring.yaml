{{- if .Values.monitoring.enabled }}
{{- $name := include "holdfast.name" . }}
{{- $selector := include "holdfast.selector" (dict "root" . "component" "pod") }}
{{- $labels := mergeOverwrite (fromYaml $selector) .Values.monitoring.labels | toYaml -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
spec:
  selector:
    matchLabels: {{- nindent 6 $selector }}
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ quote .Values.monitoring.interval }}
      authorization:
        credentials: {name: {{ quote .Values.secret.name }}, key: admin.token}
{{- if .Values.monitoring.alerts }}
{{- /* Restrict each rule to this release, because installations may share a Prometheus. */}}
{{- $alerts := .Files.Get "alerts.yml" | fromYaml }}
{{- $metric := `\b((?:holdfast|tool_operation|protected|workflow)_\w+)(?:\{([^}]*)\})?` }}
{{- range required "the chart's alerts.yml must be a link to docs/alerts.yml, or a copy of it" $alerts.groups }}
{{- range .rules }}
{{- $_ := set . "expr" (regexReplaceAll $metric .expr (printf "${1}{%s,${2}}" (include "holdfast.series" $)) | replace ",}" "}") }}
{{- $_ := set . "labels" (merge (dict "namespace" $.Release.Namespace "service" $name) .labels) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- end }}
