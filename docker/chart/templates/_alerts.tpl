{{/* The default alerting rules. alerts.yml is a copy of docs/monitoring/alerts.yml. */}}
{{- define "oxkeeper.alerts" -}}
{{- $replicas := int .Values.replicaCount }}
{{- /* Unlike job, these labels do not depend on jobLabel. */}}
{{- $target := dict "namespace" (include "oxkeeper.namespace" .) "service" (print (include "oxkeeper.fullname" .) "-metrics") }}
{{- $selector := printf "namespace=%q,service=%q" $target.namespace $target.service }}
{{- $rules := (first (.Files.Get "alerts.yml" | replace `job="zookeeper"` $selector | fromYaml).groups).rules }}
{{- /* A pod without an address is not a scrape target. */}}
{{- $rules = append $rules (dict
  "alert" "ZooKeeperPodsMissing"
  "expr" (printf "(count(up{%s}) or vector(0)) < %d" $selector $replicas)
  "for" "5m"
  "labels" (dict "severity" "warning")
  "annotations" (dict "summary" (printf "Only {{ $value }} of %d pods are scrape targets; the others are pending or missing" $replicas))) }}
{{- /* Aggregations drop these labels, and Alertmanager routes by them. */}}
{{- range $rules }}
  {{- $_ := merge .labels $target }}
{{- end }}
{{- toJson $rules }}
{{- end }}
