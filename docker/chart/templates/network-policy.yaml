{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "oxkeeper.metadata" (dict "root" $) }}
spec:
  podSelector:
    matchLabels: {{ include "oxkeeper.selector" . }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "oxkeeper.selector" . }}
    - ports:
        {{- range $key, $_ := include "oxkeeper.clientPorts" . | fromYaml }}
        - port: {{ get $.Values.containerPorts $key }}
        {{- end }}
        {{- if .Values.metrics.enabled }}
        - port: {{ .Values.containerPorts.metrics }}
        {{- end }}
      {{- if not .Values.networkPolicy.allowExternal }}
      from:
        - podSelector:
            matchLabels: { {{- include "oxkeeper.fullname" . }}-client: "true"}
      {{- end }}
    {{- if (include "oxkeeper.backup" . | fromJson).enabled }}
    - from:
        - podSelector:
            matchLabels: {{ include "oxkeeper.backupSelector" . }}
      ports:
        - port: {{ .Values.containerPorts.follower }}
    {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ include "oxkeeper.render" (list $ .) }}
    {{- end }}
{{- end }}
