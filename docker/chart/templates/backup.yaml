{{- $backup := include "oxkeeper.backup" . | fromJson }}
{{- if $backup.enabled }}
{{- $name := include "oxkeeper.fullname" . }}
{{- $labels := include "oxkeeper.backupSelector" . | fromJson }}
{{- $persistence := .Values.persistence }}
{{- $certificates := include "oxkeeper.certificates" . | fromJson }}
{{- $context := include "oxkeeper.securityContext" (list $ .Values.containerSecurityContext) }}
{{- $arguments := list (print "/backups/" $name ".tar") (print "--keep=" (int $backup.keep)) }}
{{- /* A single replica serves no data on the quorum port, so the job reads its volumes, on the same node. */}}
{{- $isStandalone := eq (int .Values.replicaCount) 1 }}
{{- $disks := list }}
{{- if $isStandalone }}
  {{- $disks = list (merge (dict "path" "/bitnami/zookeeper") $persistence) }}
  {{- if and .Values.dataLogDir $persistence.dataLogDir.name }}
    {{- $disks = append $disks (merge (dict "path" .Values.dataLogDir) $persistence.dataLogDir) }}
  {{- end }}
  {{- if or (not $persistence.enabled) (has "ReadWriteOncePod" $persistence.accessModes) }}
    {{- fail "backup.enabled with one replica mounts the server's volume: it requires persistence.enabled, and accessModes without ReadWriteOncePod" }}
  {{- end }}
{{- end }}
{{- if lt (int $backup.keep) 1 }}
  {{- fail "backup.keep must be a number of at least 1" }}
{{- end }}
{{- if not $backup.persistence.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "suffix" "-backup" "labels" $labels "annotations" (dict "helm.sh/resource-policy" "keep")) }}
spec:
  accessModes: {{ toJson $backup.persistence.accessModes }}
  resources:
    requests: {storage: {{ quote $backup.persistence.size }}}
  {{- with coalesce .Values.global.storageClass $backup.persistence.storageClass .Values.global.defaultStorageClass }}
  storageClassName: {{ eq . "-" | ternary "" . | quote }}
  {{- end }}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata: {{ include "oxkeeper.metadata" (dict "root" $ "name" (include "oxkeeper.backupJobName" .) "labels" $labels) }}
spec:
  schedule: {{ required "backup.schedule is required" $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A hung run would block all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{ include "oxkeeper.render" (list $ (merge dict $labels $backup.podLabels .Values.commonLabels)) }}
          annotations: {{ include "oxkeeper.render" (list $ $backup.podAnnotations) }}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ include "oxkeeper.serviceAccount" . }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          {{- include "oxkeeper.imagePullSecrets" . | nindent 10 }}
          {{- if .Values.podSecurityContext.enabled }}
          {{- /* By default, every run would make all files on the volumes accessible to the group. */}}
          securityContext: {{ merge (include "oxkeeper.securityContext" (list $ .Values.podSecurityContext) | fromJson) (dict "fsGroupChangePolicy" "OnRootMismatch") | toJson }}
          {{- end }}
          {{- range $key := list "nodeSelector" "tolerations" "schedulerName" "hostAliases" "dnsPolicy" "dnsConfig" }}
          {{- with index $.Values $key }}
          {{ $key }}: {{ include "oxkeeper.render" (list $ .) }}
          {{- end }}
          {{- end }}
          {{- if $isStandalone }}
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ include "oxkeeper.selector" . }}}}
          {{- end }}
          {{- with $backup.uploadContainer }}
          {{- $upload := merge (deepCopy .) (dict "name" "upload") }}
          {{- if $.Values.containerSecurityContext.enabled }}
            {{- $_ := set $upload "securityContext" (.securityContext | default (fromJson $context)) }}
          {{- end }}
          {{- $mounts := list (dict "name" "backups" "mountPath" "/backups" "readOnly" true) (dict "name" "tmp" "mountPath" "/tmp") }}
          containers:
            - {{ include "oxkeeper.render" (list $ (set $upload "volumeMounts" (concat $mounts (.volumeMounts | default list)))) }}
          initContainers:
          {{- else }}
          containers:
          {{- end }}
            - name: backup
              image: {{ include "oxkeeper.image" . | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              {{- if $isStandalone }}
              {{- $dataDir := print "/bitnami/zookeeper/" $persistence.dataDir | clean }}
              command: [/oxkeeper, backup]
              args: {{ concat (list $dataDir) $arguments (list (print "--data-log-dir=" (.Values.dataLogDir | default $dataDir))) | toJson }}
              {{- else }}
              {{- $servers := list }}
              {{- range $ordinal := until (int .Values.replicaCount) }}
                {{- $host := printf "%s-%d.%s.%s" $name $ordinal (include "oxkeeper.headless" $) (include "oxkeeper.domain" $) }}
                {{- $ports := $.Values.containerPorts }}
                {{- $servers = append $servers (printf "%s:%d:%d::%d" $host (int $ports.follower) (int $ports.election) (add $.Values.minServerId $ordinal)) }}
              {{- end }}
              command: [/oxkeeper, container, backup]
              args: {{ concat (list "--conf-dir=/opt/bitnami/zookeeper/conf" (print "--first-id=" (int .Values.minServerId)) "--") $arguments | toJson }}
              env:
                - {name: ZOO_SERVERS, value: {{ join " " $servers | quote }}}
                {{- include "oxkeeper.environment" . | nindent 16 }}
              {{- include "oxkeeper.envFrom" . | nindent 14 }}
              {{- end }}
              resources: {{ toJson $backup.resources }}
              {{- if .Values.containerSecurityContext.enabled }}
              securityContext: {{ $context }}
              {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: conf, mountPath: /opt/bitnami/zookeeper/conf}
                - {name: tmp, mountPath: /tmp}
                {{- range $disks }}
                - {name: {{ .name }}, mountPath: {{ quote .path }}, readOnly: true}
                {{- end }}
                {{- range $side, $_ := $certificates }}
                - {name: {{ $side }}-certificates, mountPath: /certs/{{ $side }}, readOnly: true}
                {{- end }}
                {{- /* A mount may refer to a volume that only the server pods have. */}}
                {{- range $mount := .Values.extraVolumeMounts }}
                {{- range concat $disks ($.Values.extraVolumes | default list) }}
                {{- if eq .name $mount.name }}
                - {{ include "oxkeeper.render" (list $ (merge (dict "readOnly" true) $mount)) }}
                {{- end }}
                {{- end }}
                {{- end }}
          volumes:
            - {name: backups, persistentVolumeClaim: {claimName: {{ tpl $backup.persistence.existingClaim $ | default (print $name "-backup") | quote }}}}
            - {name: conf, emptyDir: {medium: Memory}}
            - {name: tmp, emptyDir: {}}
            {{- range $disks }}
            - {name: {{ .name }}, persistentVolumeClaim: {claimName: {{ tpl .existingClaim $ | default (printf "%s-%s-0" .name $name) | quote }}}}
            {{- end }}
            {{- range $side, $secret := $certificates }}
            - {name: {{ $side }}-certificates, secret: {secretName: {{ quote $secret }}}}
            {{- end }}
            {{- range .Values.extraVolumes }}
            - {{ include "oxkeeper.render" (list $ .) }}
            {{- end }}
{{- end }}
