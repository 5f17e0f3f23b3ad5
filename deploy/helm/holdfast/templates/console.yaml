{{- include "holdfast.defaults" . }}
{{- if .Values.console.enabled }}
{{- $name := printf "%s-console" (include "holdfast.name" .) }}
{{- $options := concat (list "postgres.dsn" "api.operator_tokens") .Values.console.secretOptions }}
{{- $pod := dict "root" . "component" "console" "configMap" (include "holdfast.name" .) "secret" .Values.console.secretName "options" $options }}
{{- $labels := include "holdfast.selector" $pod }}
{{- $host := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := concat (list $name $host (print $host ".svc") (print $host ".svc.cluster.local")) .Values.console.hosts -}}
{{ include "holdfast.deployment" (dict "pod" $pod "name" $name "replicas" .Values.console.replicas) }}
  template:
    {{- include "holdfast.pod" $pod | nindent 4 }}
      containers:
        - name: console
          args: [serve]
          {{- include "holdfast.container" $pod | nindent 10 }}
            - {name: HOLDFAST_API_LISTEN, value: "0.0.0.0:7420"}
            - {name: HOLDFAST_API_HOSTS, value: {{ join "," $hosts | quote }}}
          ports:
            - {name: http, containerPort: 7420}
          readinessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
spec:
  selector: {{- nindent 4 $labels }}
  ports:
    - {name: http, port: 7420, targetPort: http}
{{- end }}
