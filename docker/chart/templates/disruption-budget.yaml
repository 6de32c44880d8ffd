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
  {{- /* Two members have no quorum without either. */}}
  maxUnavailable: {{ include "oxkeeper.text" .Values.pdb.maxUnavailable | default (eq (int .Values.replicaCount) 2 | ternary 0 1) }}
  {{- end }}
{{- end }}
