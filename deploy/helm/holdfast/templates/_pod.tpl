{{/*
The pod template of every component. These helpers take root and component, and either the name of a worker's service,
or configMap and, optionally, the component's own secret.
*/}}

{{/* The pod settings as JSON: the common ones, then each level of overrides. */}}
{{- define "holdfast.settings" -}}
{{- $values := .root.Values -}}
{{- $levels := list $values (get $values (eq .component "pod" | ternary "pods" .component)) -}}
{{- if has .component (list "migration" "replay") -}}
{{- $levels = list $values $values.jobs (last $levels) -}}
{{- else if .service -}}
{{- /* The pods' identity, variables and volumes may give access to the database. */ -}}
{{- $levels = list (pick $values "imagePullSecrets" "podSecurityContext" "securityContext") $values.workers (get $values.workers.services .service) -}}
{{- end -}}
{{- $merged := dict "podLabels" dict "podAnnotations" dict "hookAnnotations" dict "podSecurityContext" dict "securityContext" dict -}}
{{- $joined := dict "extraEnv" list "extraVolumes" list "extraVolumeMounts" list -}}
{{- $replaced := dict -}}
{{- range compact $levels }}
{{- range $key, $value := . }}
{{- if hasKey $merged $key }}
{{- range $name, $item := $value }}{{ $_ := set (get $merged $key) $name $item }}{{ end }}
{{- else if hasKey $joined $key }}
{{- $_ := set $joined $key (concat (get $joined $key) $value | default list) }}
{{- else }}
{{- $_ := set $replaced $key $value }}
{{- end }}
{{- end }}
{{- end -}}
{{ merge $replaced $merged $joined | toJson }}
{{- end }}

{{/* A pod template up to its containers. */}}
{{- define "holdfast.pod" -}}
{{- $values := .root.Values -}}
{{- $settings := include "holdfast.settings" . | fromJson -}}
{{- $labels := include "holdfast.selector" . | fromYaml -}}
{{- if not .service }}{{ $_ := set $settings.podAnnotations "checksum/config" (sha256sum (include "holdfast.config" .root)) }}{{ end -}}
{{- if and (eq .component "pod") (not (hasKey $settings "topologySpreadConstraints")) -}}
{{- $spread := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" (dict "matchLabels" $labels) -}}
{{- $_ := set $settings "topologySpreadConstraints" (list $spread) -}}
{{- end -}}
metadata:
  labels: {{- mergeOverwrite $settings.podLabels $labels | include "holdfast.texts" | trim | nindent 4 }}
  {{- with $settings.podAnnotations }}
  annotations: {{- include "holdfast.texts" . | trim | nindent 4 }}
  {{- end }}
spec:
  automountServiceAccountToken: {{ $settings.automountServiceAccountToken | default false }}
  enableServiceLinks: false
  securityContext: {{ toJson $settings.podSecurityContext }}
  {{- range $key, $value := pick $settings "serviceAccountName" "priorityClassName" "runtimeClassName" "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- if not .service }}
    {{- if $values.application }}
    - {name: socket, emptyDir: {}}
    {{- end }}
    # Mode 0440, because libpq refuses a client key that everyone can read.
    - {name: secret, secret: {defaultMode: 288, secretName: {{ quote $values.secret.name }}}}
    {{- if and $values.workers.tlsSecretName (eq .component "pod") }}
    - {name: worker-tls, secret: {defaultMode: 288, secretName: {{ quote $values.workers.tlsSecretName }}}}
    {{- end }}
    {{- with .secret }}
    - {name: login, secret: {defaultMode: 288, secretName: {{ quote . }}}}
    {{- end }}
    {{- if (include "holdfast.config" .root) }}
    - {name: config, configMap: {name: {{ .configMap }}}}
    {{- end }}
    {{- else if $values.workers.tlsSecretName }}
    - {name: authority, secret: {secretName: {{ quote $values.workers.tlsSecretName }}, items: [{key: ca.crt, path: ca.crt}]}}
    {{- end }}
    {{- range $settings.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}

{{/* The common fields of a holdfast container, ending in env. `options` are read from the component's own secret. */}}
{{- define "holdfast.container" -}}
{{- $values := .root.Values -}}
{{- $settings := include "holdfast.settings" . | fromJson -}}
{{- $files := dict -}}
{{- range concat (list "postgres.dsn" "admin.token") $values.secret.options }}{{ $_ := set $files . "holdfast" }}{{ end -}}
{{- range .options }}{{ $_ := set $files . "login" }}{{ end -}}
image: {{ printf "%s:%s" (required "image.repository is required" $values.image.repository) (include "holdfast.text" ($values.image.tag | kindIs "invalid" | ternary "" $values.image.tag) | default .root.Chart.AppVersion) | quote }}
imagePullPolicy: {{ $values.image.pullPolicy }}
securityContext: {{ toJson $settings.securityContext }}
resources: {{ toJson $settings.resources }}
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: tmp, mountPath: /tmp}
  {{- if $values.application }}
  - {name: socket, mountPath: /run/holdfast}
  {{- end }}
  - {name: secret, mountPath: /run/secrets/holdfast, readOnly: true}
  {{- if and $values.workers.tlsSecretName (eq .component "pod") }}
  - {name: worker-tls, mountPath: /run/secrets/worker-tls, readOnly: true}
  {{- end }}
  {{- if .secret }}
  - {name: login, mountPath: /run/secrets/login, readOnly: true}
  {{- end }}
  {{- if (include "holdfast.config" .root) }}
  - {name: config, mountPath: /etc/holdfast, readOnly: true}
  {{- end }}
  {{- range $settings.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
env:
  - {name: HOLDFAST_CONFIG, value: /etc/holdfast/holdfast.conf}
  - {name: HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, value: {{ required "bootstrapServers is required" (join "," $values.bootstrapServers) | quote }}}
  {{- with $values.failoverMode }}
  - {name: HOLDFAST_FAILOVER_MODE, value: {{ . }}}
  - {name: HOLDFAST_FAILOVER_AUTO_OPEN, value: {{ eq . "strict" | quote }}}
  {{- end }}
  {{- range $option, $folder := $files }}
  - {name: HOLDFAST_{{ $option | replace "." "_" | upper }}_FILE, value: /run/secrets/{{ $folder }}/{{ $option }}}
  {{- end }}
  {{- range $settings.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
