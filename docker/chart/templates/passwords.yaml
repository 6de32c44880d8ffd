{{- $name := include "oxkeeper.fullname" . }}
{{- $keys := dict
  "client" (dict "server-password" "serverPasswords")
  "quorum" (dict "quorum-server-password" "serverPasswords" "quorum-learner-password" "learnerPassword") }}
{{- if .Values.auth.client.clientUser }}
  {{- $_ := set $keys.client "client-password" "clientPassword" }}
{{- end }}
{{- range $side, $fields := $keys }}

{{- $auth := get $.Values.auth $side }}
{{- if and $auth.enabled (not $auth.existingSecret) }}
{{- $secret := print $name "-" $side "-auth" }}
{{- $kept := (lookup "v1" "Secret" (include "oxkeeper.namespace" $) $secret).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "name" $secret) }}
data:
  {{- range $key, $field := $fields }}
  {{- $needed := printf "auth.%s.%s or auth.%s.existingSecret is required" $side $field $side }}
  {{ $key }}: {{ get $auth $field | include "oxkeeper.text" | b64enc | default (get $kept $key) | required $needed | quote }}
  {{- end }}
{{- end }}

{{- $tls := get $.Values.tls $side }}
{{- if and $tls.enabled (not $tls.passwordsSecretName) (or $tls.keystorePassword $tls.truststorePassword) }}
---
apiVersion: v1
kind: Secret
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "suffix" (print "-" $side "-tls-pass")) }}
data:
  keystore-password: {{ include "oxkeeper.text" $tls.keystorePassword | b64enc | quote }}
  truststore-password: {{ include "oxkeeper.text" $tls.truststorePassword | b64enc | quote }}
{{- end }}

{{- end }}
