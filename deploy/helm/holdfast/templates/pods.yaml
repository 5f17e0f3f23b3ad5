{{- include "holdfast.defaults" . }}
{{- $name := include "holdfast.name" . }}
{{- $pod := dict "root" . "component" "pod" "configMap" $name }}
{{- $grace := add .Values.drainSeconds 25 (empty .Values.application | ternary 0 .Values.drainSeconds) }}
{{- $labels := include "holdfast.selector" $pod -}}
{{ include "holdfast.deployment" (dict "pod" $pod "name" $name "replicas" (empty .Values.keda.enabled | ternary .Values.replicas nil)) }}
  # maxSurge does not count terminating pods. Waiting out the grace period leaves at most one of them, unless calls take longer.
  minReadySeconds: {{ $grace }}
  progressDeadlineSeconds: {{ add $grace 600 }}
  strategy:
    # Each extra pod needs its own database connections.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    {{- include "holdfast.pod" $pod | nindent 4 }}
      # A pod exits within 20 s of its last step or call.
      terminationGracePeriodSeconds: {{ add $grace .Values.callDrainSeconds }}
      containers:
      {{- if .Values.application }}
        - {{ include "holdfast.application" (dict "pod" $pod "fields" dict) }}
      # Kubernetes starts a sidecar before the application, and stops it afterwards.
      initContainers:
      {{- end }}
        - name: holdfast
          args: [run]
          {{- include "holdfast.container" $pod | nindent 10 }}
            - {name: HOLDFAST_ADMIN_LISTEN, value: "0.0.0.0:9464"}
            - {name: HOLDFAST_POOL_GRACE_MS, value: "{{ mul .Values.drainSeconds 1000 }}"}
            - {name: HOLDFAST_DISPATCH_GRACE_MS, value: "{{ mul .Values.callDrainSeconds 1000 }}"}
          ports:
            - {name: admin, containerPort: 9464}
            {{- if .Values.workers.enabled }}
            - {name: workers, containerPort: 7400}
            {{- end }}
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          {{- if .Values.application }}
          # No readiness probe, which would take the application's web traffic away during an outage of Kafka.
          restartPolicy: Always
          {{- else }}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
spec:
  selector: {{- nindent 4 $labels }}
  ports:
    - {name: admin, port: 9464, targetPort: admin}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
spec:
  maxUnavailable: {{ toJson .Values.podDisruptionBudget.maxUnavailable }}
  # A database outage makes every pod unready, which must not block node maintenance.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- nindent 6 $labels }}
{{- end }}
