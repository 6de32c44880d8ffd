{{- /* Each pod that a scale-up adds gets a new token, and distrusts a volume that lacks it. */}}
{{- $replicas := int .Values.replicaCount }}
{{- $name := print (include "oxkeeper.fullname" .) "-replicas" }}
{{- $existing := lookup "v1" "ConfigMap" (include "oxkeeper.namespace" .) $name }}
{{- $previous := dig "data" "replicas" $replicas $existing | int }}
{{- $added := list }}
{{- range dig "data" "added" "" $existing | splitList " " | compact }}
  {{- if lt (splitList "=" . | first | int) (min $previous $replicas) }}
    {{- $added = append $added . }}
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
