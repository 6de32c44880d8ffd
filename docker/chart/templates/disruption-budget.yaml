{{- if .Values.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ include "oxkeeper.metadata" (dict "root" $) }}
spec:
  selector:
    matchLabels: {{ include "oxkeeper.selector" . }}
  {{- if .Values.pdb.minAvailable }}
  minAvailable: {{ .Values.pdb.minAvailable }}
  {{- else }}
  maxUnavailable: {{ toString .Values.pdb.maxUnavailable | default 1 }}
  {{- end }}
{{- end }}
