{{/* With --reuse-values, Helm takes the defaults of the installed chart, which lacks later values. */}}
{{- define "holdfast.defaults" -}}
{{- range $key, $value := dict "workers" dict "replay" dict "callDrainSeconds" 601 }}
{{- if not (hasKey $.Values $key) }}{{ $_ := set $.Values $key $value }}{{ end }}
{{- end }}
{{- end }}

{{- define "holdfast.name" -}}
{{ ternary .Release.Name (printf "%s-holdfast" .Release.Name) (contains "holdfast" .Release.Name) | trunc 53 | trimSuffix "-" }}
{{- end }}

{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{/* PromQL matchers for the series that this release's ServiceMonitor collects. */}}
{{- define "holdfast.series" -}}
namespace="{{ .Release.Namespace }}",service="{{ include "holdfast.name" . }}"
{{- end }}

{{/* The ready and executing runs of the series that match. Without the latter, workers that keep the queue empty would look idle. */}}
{{- define "holdfast.runs" -}}
(sum(max by (handler) (holdfast_handler_ready_runs{ {{- . -}} })) or vector(0)) + (sum(holdfast_handler_running_runs{ {{- . -}} }) or vector(0))
{{- end }}

{{/* A scalar as text. toString would print a large number from a values file with an exponent. */}}
{{- define "holdfast.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/* Labels or annotations, whose values must be strings. As elsewhere in Helm, null removes a key. */}}
{{- define "holdfast.texts" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{ quote $key }}: {{ include "holdfast.text" $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The text of holdfast.conf, or nothing. The socket's volume is private to the Kubernetes pod. */}}
{{- define "holdfast.config" -}}
{{ .Values.config }}
{{- if .Values.application }}
[worker.app]
listen = /run/holdfast/worker.sock
listen_access = all
{{ end }}
{{- if .Values.workers.enabled }}
[worker.remote]
token_file = /run/secrets/holdfast/worker.tokens
{{- if .Values.workers.tlsSecretName }}
listen = tls://0.0.0.0:7400
cert_file = /run/secrets/worker-tls/tls.crt
key_file = /run/secrets/worker-tls/tls.key
{{- else }}
listen = tcp://0.0.0.0:7400
allow_plaintext = true
{{- end }}
{{ end }}
{{- end }}

{{/* The application's container, as JSON. It gets the socket and none of the secrets. Takes pod and, for a job, further fields. */}}
{{- define "holdfast.application" -}}
{{- $values := .pod.root.Values -}}
{{- $app := mergeOverwrite (dict "name" "app" "securityContext" (include "holdfast.settings" .pod | fromJson).securityContext) (deepCopy $values.application) .fields -}}
{{- $_ := required "application.image is required" $app.image -}}
{{- $env := list (dict "name" "HOLDFAST_WORKER_SOCKET" "value" "/run/holdfast/worker.sock") (dict "name" "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS" "value" (join "," $values.bootstrapServers)) -}}
{{- $mounts := list (dict "name" "socket" "mountPath" "/run/holdfast") (dict "name" "tmp" "mountPath" "/tmp" "subPath" "app") -}}
{{- $_ = set $app "env" (concat $env ($app.env | default list)) -}}
{{- $_ = set $app "volumeMounts" (concat $mounts ($app.volumeMounts | default list)) -}}
{{- if .fields }}{{ $app = omit $app "startupProbe" "livenessProbe" "readinessProbe" }}{{ end -}}
{{ toJson $app }}
{{- end }}

{{/* The annotations of a job or its ConfigMap. Takes the job's pod, the hook's events and its weight. */}}
{{- define "holdfast.hook" -}}
{{- $helm := dict "helm.sh/hook" .events "helm.sh/hook-weight" .weight "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{ mergeOverwrite $helm (include "holdfast.settings" .pod | fromJson).hookAnnotations | include "holdfast.texts" | trim }}
{{- end }}
