{{/* Names and labels match Bitnami's chart, because they are immutable in a StatefulSet. */}}

{{- define "oxkeeper.name" -}}
{{ .Values.nameOverride | default (eq .Chart.Name "oxkeeper" | ternary "zookeeper" .Chart.Name) }}
{{- end }}

{{- define "oxkeeper.fullname" -}}
{{- $name := include "oxkeeper.name" . }}
{{- .Values.fullnameOverride | default (contains $name .Release.Name | ternary .Release.Name (print .Release.Name "-" $name)) }}
{{- end }}

{{- define "oxkeeper.namespace" -}}
{{ .Values.namespaceOverride | default .Release.Namespace }}
{{- end }}

{{- define "oxkeeper.headless" -}}
{{ include "oxkeeper.fullname" . }}-{{ .Values.service.headless.servicenameOverride | default "headless" }}
{{- end }}

{{- define "oxkeeper.domain" -}}
{{ include "oxkeeper.namespace" . }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "oxkeeper.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "oxkeeper.fullname" .) "default") }}
{{- end }}

{{- define "oxkeeper.image" -}}
{{- $image := .Values.image }}
{{- list (.Values.global.imageRegistry | default $image.registry) $image.repository | compact | join "/" }}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "oxkeeper.selector" -}}
{{ dict "app.kubernetes.io/name" (include "oxkeeper.name" .) "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/component" "zookeeper" | toJson }}
{{- end }}

{{/* Renders a value that may contain templates as one line. Arguments: the root context and the value. */}}
{{- define "oxkeeper.render" -}}
{{ (tpl (dict "value" (last .) | toYaml) (first .) | fromYaml).value | toJson }}
{{- end }}

{{/* Arguments: root, and optionally name or suffix, namespace, labels and annotations. */}}
{{- define "oxkeeper.metadata" -}}
{{- $root := .root }}
{{- $own := dict "helm.sh/chart" (print "oxkeeper-" $root.Chart.Version | replace "+" "_") "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- include "oxkeeper.render" (list $root (dict
  "name" (.name | default (print (include "oxkeeper.fullname" $root) (.suffix | default "")))
  "namespace" (.namespace | default (include "oxkeeper.namespace" $root))
  "labels" (merge $own (.labels | default dict) (include "oxkeeper.selector" $root | fromJson) $root.Values.commonLabels)
  "annotations" (merge dict (.annotations | default dict) $root.Values.commonAnnotations))) }}
{{- end }}

{{/* Maps the value keys of the client ports to their port names. */}}
{{- define "oxkeeper.clientPorts" -}}
{{- if not .Values.service.disableBaseClientPort }}
client: client
{{- end }}
{{- if .Values.tls.client.enabled }}
tls: client-tls
{{- end }}
{{- end }}

{{/* The name of a CronJob has at most 52 characters. */}}
{{- define "oxkeeper.backupJobName" -}}
{{- include "oxkeeper.fullname" . | trunc 45 | trimAll "-." }}-backup
{{- end }}
