{{- include "holdfast.defaults" . }}
{{- $workers := .Values.workers }}
{{- $name := include "holdfast.name" . }}
{{- if and $workers.services (not $workers.enabled) }}{{ fail "workers.services needs workers.enabled" }}{{ end }}
{{- if $workers.enabled }}
{{- if eq (empty $workers.tlsSecretName) (not $workers.allowPlaintext) }}{{ fail "set either workers.tlsSecretName or workers.allowPlaintext" }}{{ end }}
{{- if .Values.replay.enabled }}{{ fail "replay.enabled cannot check remote workers; run holdfast replay in their pipeline" }}{{ end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-workers
  labels: {{- include "holdfast.selector" (dict "root" . "component" "workers") | nindent 4 }}
spec:
  selector: {{- include "holdfast.selector" (dict "root" . "component" "pod") | nindent 4 }}
  ports:
    - {name: workers, port: 7400, targetPort: workers}
{{- range $service, $own := $workers.services }}
{{- $pod := dict "root" $ "component" (print "worker-" $service) "service" $service }}
{{- $labels := include "holdfast.selector" $pod }}
{{- $settings := include "holdfast.settings" $pod | fromJson }}
{{- $deployment := printf "%s-worker-%s" $name $service }}
{{- $declared := $own.service | default $service }}
{{- if and $own.retired (not (and $own.build $own.maxReplicas)) }}{{ fail "retired of a worker needs build and maxReplicas" }}{{ end }}
{{- $slots := $own.slots | default 100 | int }}
{{- $replicas := hasKey $own "replicas" | ternary $own.replicas 1 }}
{{- $container := mergeOverwrite (dict "name" "app" "securityContext" $settings.securityContext) (deepCopy $own.container) }}
{{- if and $settings.resources (not $container.resources) }}{{ $_ := set $container "resources" $settings.resources }}{{ end }}
---
{{ include "holdfast.deployment" (dict "pod" $pod "name" $deployment "replicas" (empty $own.maxReplicas | ternary $replicas nil)) }}
  template:
    {{- include "holdfast.pod" $pod | nindent 4 }}
      terminationGracePeriodSeconds: {{ add $.Values.drainSeconds $.Values.callDrainSeconds 25 }}
      containers:
        - {{- omit $container "env" "volumeMounts" | toYaml | nindent 10 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $workers.tlsSecretName }}
            - {name: authority, mountPath: /run/holdfast, readOnly: true}
            {{- end }}
            {{- range concat $settings.extraVolumeMounts ($container.volumeMounts | default list) }}
            - {{ toJson . }}
            {{- end }}
          env:
            - {name: HOLDFAST_WORKER_SOCKET, value: "{{ ternary "tcp" "tls" (empty $workers.tlsSecretName) }}://{{ $name }}-workers:7400"}
            - {name: HOLDFAST_WORKER_TOKEN, valueFrom: {secretKeyRef: {name: {{ quote $.Values.secret.name }}, key: worker.token}}}
            - {name: HOLDFAST_WORKER_SERVICE, value: {{ quote $declared }}}
            {{- with $own.build }}
            - {name: HOLDFAST_WORKER_BUILD, value: {{ quote . }}}
            {{- end }}
            - {name: HOLDFAST_WORKER_SLOTS, value: "{{ $slots }}"}
            {{- with $own.only }}
            - {name: HOLDFAST_WORKER_ONLY, value: {{ quote . }}}
            {{- end }}
            - {name: HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, value: {{ join "," $.Values.bootstrapServers | quote }}}
            {{- if $workers.tlsSecretName }}
            - {name: HOLDFAST_WORKER_CA_FILE, value: /run/holdfast/ca.crt}
            {{- end }}
            {{- range concat $settings.extraEnv ($container.env | default list) }}
            - {{ toJson . }}
            {{- end }}
{{- if $own.maxReplicas }}
{{- if not $.Values.monitoring.enabled }}{{ fail "maxReplicas of a worker needs monitoring.enabled" }}{{ end }}
{{- if gt (int $replicas) (int $own.maxReplicas) }}{{ fail "replicas of a worker exceeds its maxReplicas" }}{{ end }}
{{- /* Prometheus renames the gauge's label, because the target has its own `service`. Without a result, KEDA keeps the count. */}}
{{- $query := printf "max(holdfast_service_work{%s,exported_service=%q})" (include "holdfast.series" $) $declared }}
{{- if $own.retired }}
{{- /* The pods stop reporting a build a day after nothing needs it. */}}
{{- $query = printf "max(holdfast_build_open_runs{%s,exported_service=%q,build=%q}) or 0 * %s" (include "holdfast.series" $) $declared $own.build $query }}
{{- end }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $deployment }}
  labels: {{- nindent 4 $labels }}
spec:
  scaleTargetRef:
    name: {{ $deployment }}
  minReplicaCount: {{ int $replicas }}
  maxReplicaCount: {{ int $own.maxReplicas }}
  # A first worker must connect to register the names.
  initialCooldownPeriod: 300
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ required "keda.prometheusAddress is required" $.Values.keda.prometheusAddress | quote }}
        query: {{ quote $query }}
        threshold: "{{ $slots }}"
        {{- range $key, $value := merge (dict) $.Values.keda.metadata (dict "ignoreNullValues" "false") }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
      {{- with $.Values.keda.authenticationRef }}
      authenticationRef: {{ toJson . }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
