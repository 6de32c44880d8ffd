{{- if .Values.metrics.enabled }}
{{- $metrics := .Values.metrics }}
{{- $labels := set (include "oxkeeper.selector" . | fromJson) "app.kubernetes.io/component" "metrics" }}
{{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" (toString .Values.containerPorts.metrics) }}
apiVersion: v1
kind: Service
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "suffix" "-metrics" "labels" $labels "annotations" (merge dict $metrics.service.annotations $scrape)) }}
spec:
  selector: {{ include "oxkeeper.selector" . }}
  type: {{ $metrics.service.type }}
  publishNotReadyAddresses: true
  ports:
    - {name: http-metrics, port: {{ $metrics.service.port }}, targetPort: metrics}
{{- with and $metrics.serviceMonitor.enabled $metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "namespace" .namespace "labels" .additionalLabels) }}
spec:
  {{- with .jobLabel }}
  jobLabel: {{ quote . }}
  {{- end }}
  namespaceSelector:
    matchNames: [{{ include "oxkeeper.namespace" $ | quote }}]
  selector:
    matchLabels: {{ toJson $labels }}
  endpoints:
    - port: http-metrics
      {{- range $key, $value := pick . "interval" "scrapeTimeout" "honorLabels" "relabelings" "metricRelabelings" }}
      {{- with $value }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
{{- end }}
{{- with and $metrics.prometheusRule.enabled $metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "namespace" .namespace "labels" .additionalLabels) }}
spec:
  groups:
    - name: {{ include "oxkeeper.fullname" $ }}
      rules: {{ .rules | default (include "oxkeeper.alerts" $ | fromJsonArray) | toJson }}
{{- end }}
{{- end }}
