{{/* Pod settings that the servers and the backup job share. */}}

{{/* Arguments: the root context and a security context value. OpenShift assigns the user and group IDs itself. */}}
{{- define "oxkeeper.securityContext" -}}
{{- $context := omit (last .) "enabled" }}
{{- /* A parent chart shares `global`, so null and unknown values mean auto. */}}
{{- $mode := (first .).Values.global }}
{{- range $key := list "compatibility" "openshift" "adaptSecurityContext" }}
  {{- $mode = get (kindIs "map" $mode | ternary $mode dict) $key }}
{{- end }}
{{- $mode = toString $mode }}
{{- $isOpenShift := (first .).Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if or (eq $mode "force") (and (ne $mode "disabled") $isOpenShift) }}
  {{- $context = omit $context "fsGroup" "runAsUser" "runAsGroup" }}
{{- end }}
{{- toJson $context }}
{{- end }}

{{/* Maps "client" and "quorum", where TLS is enabled, to the Secrets with their certificates. */}}
{{- define "oxkeeper.certificates" -}}
{{- $certificates := dict }}
{{- range $side, $tls := pick .Values.tls "client" "quorum" }}
  {{- if $tls.enabled }}
    {{- $_ := set $certificates $side (tpl $tls.existingSecret $ | default (print (include "oxkeeper.fullname" $) "-" $side "-crt")) }}
  {{- end }}
{{- end }}
{{- toJson $certificates }}
{{- end }}

{{- define "oxkeeper.imagePullSecrets" -}}
{{- with concat (.Values.global.imagePullSecrets | default list) .Values.image.pullSecrets -}}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "map" . | ternary . (dict "name" .) | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "oxkeeper.envFrom" -}}
{{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret -}}
envFrom:
  {{- with .Values.extraEnvVarsCM }}
  - configMapRef: {name: {{ tpl . $ | quote }}}
  {{- end }}
  {{- with .Values.extraEnvVarsSecret }}
  - secretRef: {name: {{ tpl . $ | quote }}}
  {{- end }}
{{- end }}
{{- end }}

{{/* The backup values. `helm upgrade --reuse-values` omits defaults that the installed chart did not have. */}}
{{- define "oxkeeper.backup" -}}
{{ mergeOverwrite (.Files.Get "defaults.yaml" | fromYaml).backup (.Values.backup | default dict) | toJson }}
{{- end }}

{{/* Differs from the servers' selector, so that no Service or disruption budget selects a backup pod. */}}
{{- define "oxkeeper.backupSelector" -}}
{{ set (include "oxkeeper.selector" . | fromJson) "app.kubernetes.io/component" "backup" | toJson }}
{{- end }}
