{{/* The pod's environment. Nothing depends on replicaCount, so scaling does not replace pods. */}}

{{/* Arguments: the variable name, the Secret name and the key. */}}
{{- define "oxkeeper.fromSecret" }}
- name: {{ first . }}
  valueFrom:
    secretKeyRef: {name: {{ index . 1 | quote }}, key: {{ last . | quote }}}
{{- end }}

{{- define "oxkeeper.environment" -}}
{{- $name := include "oxkeeper.fullname" . }}
{{- $values := .Values }}
{{- $plain := dict
  "JVMFLAGS" $values.jvmFlags
  "ZOO_4LW_COMMANDS_WHITELIST" $values.fourlwCommandsWhitelist
  "ZOO_ADMIN_SERVER_PORT_NUMBER" $values.containerPorts.adminServer
  "ZOO_AUTOPURGE_INTERVAL" $values.autopurge.purgeInterval
  "ZOO_AUTOPURGE_RETAIN_COUNT" $values.autopurge.snapRetainCount
  "ZOO_CONF_DIR" "/opt/bitnami/zookeeper/conf"
  "ZOO_ENABLE_ADMIN_SERVER" $values.adminServer.enabled
  "ZOO_ENABLE_PROMETHEUS_METRICS" $values.metrics.enabled
  "ZOO_INIT_LIMIT" $values.initLimit
  "ZOO_LISTEN_ALLIPS_ENABLED" $values.listenOnAllIPs
  "ZOO_LOG_LEVEL" $values.logLevel
  "ZOO_MAX_CLIENT_CNXNS" $values.maxClientCnxns
  "ZOO_MAX_SESSION_TIMEOUT" $values.maxSessionTimeout
  "ZOO_PORT_NUMBER" $values.containerPorts.client
  "ZOO_PRE_ALLOC_SIZE" $values.preAllocSize
  "ZOO_PROMETHEUS_METRICS_PORT_NUMBER" $values.containerPorts.metrics
  "ZOO_SNAPCOUNT" $values.snapCount
  "ZOO_SYNC_LIMIT" $values.syncLimit
  "ZOO_TICK_TIME" $values.tickTime
  "ZOO_TLS_PORT_NUMBER" $values.containerPorts.tls -}}
# Set even if empty, to override the image's default.
- {name: ZOO_DATA_LOG_DIR, value: {{ quote $values.dataLogDir }}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}

{{- if $values.auth.client.enabled }}
  {{- $auth := $values.auth.client }}
  {{- $secret := tpl $auth.existingSecret $ | default (print $name "-client-auth") }}
  {{- $plain = merge $plain (dict
    "ZOO_ENABLE_AUTH" true
    "ZOO_CLIENT_USER" $auth.clientUser
    "ZOO_SERVER_USERS" (required "auth.client.serverUsers is required" $auth.serverUsers)) }}
  {{- include "oxkeeper.fromSecret" (list "ZOO_SERVER_PASSWORDS" $secret "server-password") }}
  {{- if $auth.clientUser }}
    {{- include "oxkeeper.fromSecret" (list "ZOO_CLIENT_PASSWORD" $secret "client-password") }}
  {{- end }}
{{- end }}

{{- if $values.auth.quorum.enabled }}
  {{- $auth := $values.auth.quorum }}
  {{- $secret := tpl $auth.existingSecret $ | default (print $name "-quorum-auth") }}
  {{- $plain = merge $plain (dict
    "ZOO_ENABLE_QUORUM_AUTH" true
    "ZOO_QUORUM_LEARNER_USER" (required "auth.quorum.learnerUser is required" $auth.learnerUser)
    "ZOO_QUORUM_SERVER_USERS" (required "auth.quorum.serverUsers is required" $auth.serverUsers)) }}
  {{- include "oxkeeper.fromSecret" (list "ZOO_QUORUM_SERVER_PASSWORDS" $secret "quorum-server-password") }}
  {{- include "oxkeeper.fromSecret" (list "ZOO_QUORUM_LEARNER_PASSWORD" $secret "quorum-learner-password") }}
{{- end }}

{{- range $side, $tls := pick $values.tls "client" "quorum" }}
{{- if $tls.enabled }}
  {{- $prefix := print "ZOO_TLS_" (upper $side) }}
  {{- $_ := set $plain (print $prefix "_ENABLE") true }}
  {{- $_ := set $plain (eq $side "client" | ternary "ZOO_TLS_CLIENT_AUTH" "ZOO_TLS_QUORUM_CLIENT_AUTH") $tls.auth }}
  {{- range $store := list "keystore" "truststore" }}
    {{- $variable := print $prefix "_" (upper $store) }}
    {{- $file := get $tls (print "existingSecret" (title $store) "Key") | default (print "zookeeper." $store ".jks") }}
    {{- $_ := set $plain (print $variable "_FILE") (print "/certs/" $side "/" $file) }}
    {{- if $tls.passwordsSecretName }}
      {{- $key := get $tls (print "passwordsSecret" (title $store) "Key") | default (print $store "-password") }}
      {{- include "oxkeeper.fromSecret" (list (print $variable "_PASSWORD") (tpl $tls.passwordsSecretName $) $key) }}
    {{- else if get $tls (print $store "Password") }}
      {{- include "oxkeeper.fromSecret" (list (print $variable "_PASSWORD") (print $name "-" $side "-tls-pass") (print $store "-password")) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{- range $values.extraEnvVars }}
  {{- $_ := unset $plain .name }}
- {{ include "oxkeeper.render" (list $ .) }}
{{- end }}
{{- range $variable, $value := $plain }}
{{- with include "oxkeeper.text" $value }}
- {name: {{ $variable }}, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- end }}

{{/* Helm parses numbers as floats, and would print a million as 1e+06. */}}
{{- define "oxkeeper.text" -}}
{{ kindIs "float64" . | ternary (toJson .) (kindIs "invalid" . | ternary "" .) }}
{{- end }}
