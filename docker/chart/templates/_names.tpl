{{/* Names and labels. They are those of Bitnami's chart, because a StatefulSet cannot change them. */}}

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

{{/* A user's value, which may hold templates, on one line. Takes the root and the value. */}}
{{- define "oxkeeper.render" -}}
{{ (tpl (dict "value" (last .) | toYaml) (first .) | fromYaml).value | toJson }}
{{- end }}

{{/* Takes root, and where they differ: name or suffix, namespace, labels, annotations. */}}
{{- define "oxkeeper.metadata" -}}
{{- $root := .root }}
{{- $own := dict "helm.sh/chart" (print "oxkeeper-" $root.Chart.Version | replace "+" "_") "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- include "oxkeeper.render" (list $root (dict
  "name" (.name | default (print (include "oxkeeper.fullname" $root) (.suffix | default "")))
  "namespace" (.namespace | default (include "oxkeeper.namespace" $root))
  "labels" (merge $own (.labels | default dict) (include "oxkeeper.selector" $root | fromJson) $root.Values.commonLabels)
  "annotations" (merge dict (.annotations | default dict) $root.Values.commonAnnotations))) }}
{{- end }}

{{/* The ports for clients: their keys in the values, and their names. */}}
{{- define "oxkeeper.clientPorts" -}}
{{- if not .Values.service.disableBaseClientPort }}
client: client
{{- end }}
{{- if .Values.tls.client.enabled }}
tls: client-tls
{{- end }}
{{- end }}
