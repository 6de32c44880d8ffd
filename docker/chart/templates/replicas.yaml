{{- /* Each pod that a scale-up adds gets a new token, and distrusts a volume that lacks it. */}}
{{- $replicas := int .Values.replicaCount }}
{{- $name := print (include "oxkeeper.fullname" .) "-replicas" }}
{{- $namespace := include "oxkeeper.namespace" . }}
{{- $existing := lookup "v1" "ConfigMap" $namespace $name }}
{{- $previous := dig "data" "replicas" $replicas $existing | int }}
{{- $added := list }}
{{- range dig "data" "added" "" $existing | splitList " " | compact }}
  {{- if lt (splitList "=" . | first | int) (min $previous $replicas) }}
    {{- $added = append $added . }}
  {{- end }}
{{- end }}
{{- /*
The other pods share the token "*", and ask another pod about a volume that lacks it. It is empty for
volumes that are already in use. Without access to the cluster, even a list is empty, and there is no token.
*/}}
{{- if not (join " " $added | contains "*=") }}
  {{- if or $existing (lookup "apps/v1" "StatefulSet" $namespace (include "oxkeeper.fullname" .)) }}
    {{- $added = prepend $added "*=" }}
  {{- else if lookup "apps/v1" "StatefulSet" $namespace "" }}
    {{- $added = prepend $added (print "*=" (randAlphaNum 16)) }}
  {{- end }}
{{- end }}
{{- range untilStep $previous (min $replicas 255 | int) 1 }}
  {{- $added = append $added (print . "=" (randAlphaNum 16)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "name" $name) }}
data:
  replicas: {{ quote $replicas }}
  {{- /* The kubelet updates existing keys atomically, but adds new ones afterwards. */}}
  added: {{ join " " $added | quote }}
  trustClaim: {{ .Values.trustClaim | default "" | quote }}
