{{/* A Deployment, up to its selector. Takes pod, name and replicas, which is nil if something else owns the count. */}}
{{- define "holdfast.deployment" -}}
{{- $labels := include "holdfast.selector" .pod -}}
{{- $replicas := toString (int .replicas) -}}
{{- if kindIs "invalid" .replicas }}{{ $replicas = include "holdfast.keptReplicas" . }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .name }}
  labels: {{- nindent 4 $labels }}
  annotations:
    holdfast/sets-replicas: {{ ne $replicas "" | quote }}
spec:
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{- nindent 6 $labels }}
{{- end }}

{{/*
The running count, if leaving it out would reset the Deployment to one pod. Otherwise nothing, because a rollback would apply
the count again. Server-side apply resets a field that has no other manager; client-side apply, one that the last manifest had.
*/}}
{{- define "holdfast.keptReplicas" -}}
{{- $root := .pod.root -}}
{{- with lookup "apps/v1" "Deployment" $root.Release.Namespace .name -}}
{{- $serverSide := false }}{{ $ours := false }}{{ $shared := false -}}
{{- range .metadata.managedFields }}
{{- $fields := dig "fieldsV1" "f:spec" dict . }}
{{- if hasKey $fields "f:selector" }}{{/* Helm, whose manager has another name under Flux or Terraform */}}
{{- $serverSide = eq .operation "Apply" }}{{ $ours = hasKey $fields "f:replicas" }}
{{- else if hasKey $fields "f:replicas" }}{{ $shared = true }}
{{- end }}
{{- end }}
{{- $wasSet := dig "annotations" "holdfast/sets-replicas" "" .metadata }}
{{- if and (ne (int .spec.replicas) 1) ($serverSide | ternary (and $ours (not $shared)) (ne $wasSet "false")) }}
{{- int .spec.replicas }}
{{- end }}
{{- end }}
{{- end }}
