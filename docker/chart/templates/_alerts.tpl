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
{{- if (include "oxkeeper.backup" . | fromJson).enabled }}
  {{- /* These series come from kube-state-metrics. */}}
  {{- $job := printf "{namespace=%q,cronjob=%q}" $target.namespace (include "oxkeeper.backupJobName" .) }}
  {{- $rules = append $rules (dict
    "alert" "ZooKeeperBackupSuspended"
    "expr" (printf "max(kube_cronjob_spec_suspend%s) == 1" $job)
    "for" "5m"
    "labels" (dict "severity" "warning")
    "annotations" (dict "summary" "The backup CronJob is suspended, so no backups are taken")) }}
  {{- /* With the latest run instead, a schedule shorter than two hours would never fire. */}}
  {{- $due := printf "max(kube_cronjob_status_last_schedule_time%s offset 2h)" $job }}
  {{- $rules = append $rules (dict
    "alert" "ZooKeeperBackupFailed"
    "expr" (printf "%s > (max(kube_cronjob_status_last_successful_time%s) or vector(0)) and count(kube_cronjob_status_last_schedule_time%s)" $due $job $job)
    "labels" (dict "severity" "warning")
    "annotations" (dict "summary" "A scheduled backup has not succeeded within two hours: see the logs of the backup CronJob's pods")) }}
{{- end }}
{{- /* Aggregations drop these labels, and Alertmanager routes by them. */}}
{{- range $rules }}
  {{- $_ := merge .labels $target }}
{{- end }}
{{- toJson $rules }}
{{- end }}
