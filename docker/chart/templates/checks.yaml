{{- /* Rejects values that would not have the effect the user expects. */}}

{{- define "oxkeeper.refuseUnknown" }}
{{- $unchecked := list "enabled" "podSecurityContext" "containerSecurityContext" "updateStrategy" "podManagementPolicy" }}
{{- $withoutEffect := list "heapSize" "resourcesPreset" "usePasswordFiles" "enableServiceLinks" "image.debug" "livenessProbe.probeCommandTimeout" "readinessProbe.probeCommandTimeout" }}
{{- range $key, $value := .given }}
  {{- $path := print $.path $key }}
  {{- $known := get $.known $key }}
  {{- if has $path (concat $unchecked $withoutEffect) }}
  {{- else if hasKey $.known $key }}
    {{- if and $known (kindIs "map" $known) }}
      {{- if or (kindIs "bool" $value) (kindIs "string" $value) }}
        {{- fail (print $path " must be a map; see `helm show values`") }}
      {{- end }}
      {{- include "oxkeeper.refuseUnknown" (dict "given" $value "known" $known "path" (print $path ".")) }}
    {{- else if and (kindIs "bool" $known) (not (kindIs "bool" $value)) }}
      {{- fail (print $path " must be true or false, without quotes") }}
    {{- end }}
  {{- else if kindIs "map" $value }}
    {{- include "oxkeeper.refuseUnknown" (dict "given" $value "known" dict "path" (print $path ".")) }}
  {{- else if or $value (hasPrefix "allow" (lower $key)) }}
    {{- /* An "allow..." value set to false is a security restriction, so it must not be ignored. */}}
    {{- fail (print $path " is not a value of this chart; see `helm show values`") }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* defaults.yaml is a copy of values.yaml, which templates cannot read. */}}
{{- include "oxkeeper.refuseUnknown" (dict "given" .Values "known" (.Files.Get "defaults.yaml" | fromYaml) "path" "") }}

{{- $name := include "oxkeeper.fullname" . }}
{{- $replicas := int .Values.replicaCount }}
{{- if or (lt $replicas 1) (gt $replicas 255) }}
  {{- fail "replicaCount must be a number from 1 to 255" }}
{{- end }}
{{- if gt (len $name) 52 }}
  {{- fail (print $name " exceeds the 52-character limit for a StatefulSet name: set fullnameOverride") }}
{{- end }}
{{- if regexMatch "^(bitnami.*/|library/)?zookeeper$" .Values.image.repository }}
  {{- fail "image.repository refers to an Apache ZooKeeper image: set it to an Oxkeeper image" }}
{{- end }}
{{- if ne (.Values.podManagementPolicy | default "Parallel") "Parallel" }}
  {{- fail "podManagementPolicy must be Parallel: no pod is ready without a quorum" }}
{{- end }}
{{- if and (gt $replicas 1) (or .Values.persistence.existingClaim .Values.persistence.dataLogDir.existingClaim) }}
  {{- fail "existingClaim requires a single replica: members cannot share a volume" }}
{{- end }}
{{- if not (include "oxkeeper.clientPorts" .) }}
  {{- fail "service.disableBaseClientPort requires tls.client.enabled" }}
{{- end }}
{{- if not (or .Values.networkPolicy.enabled .Values.networkPolicy.allowExternal) }}
  {{- fail "networkPolicy.allowExternal has no effect without networkPolicy.enabled" }}
{{- end }}

{{- /* Directories such as /data and /tmp are writable, but are lost with the pod. */}}
{{- if regexMatch `^(/|\.\.(/|$))` (.Values.persistence.dataDir | default "." | clean) }}
  {{- fail "persistence.dataDir must be a relative path within the volume, such as data, or empty for its root" }}
{{- end }}
{{- if and .Values.dataLogDir (not .Values.persistence.dataLogDir.name) }}
  {{- $isKept := false }}
  {{- range append (.Values.extraVolumeMounts | default list) (dict "mountPath" "/bitnami/zookeeper") }}
    {{- $isKept = or $isKept (hasPrefix (print (clean .mountPath) "/") (print (clean $.Values.dataLogDir) "/")) }}
  {{- end }}
  {{- if not $isKept }}
    {{- fail "dataLogDir is not on a persistent volume: put it under /bitnami/zookeeper, or set persistence.dataLogDir.name" }}
  {{- end }}
{{- end }}
{{- $instead := dict
  "^ZOO_(DATA_DIR|CFG_dataDir)$" "persistence.dataDir"
  "^ZOO_(DATA_LOG_DIR|CFG_dataLogDir)$" "dataLogDir"
  "^ZOO_(SERVERS|CFG_server[_.][0-9]+|CFG_dynamicConfigFile)$" "replicaCount, and all members are pods of this release" }}
{{- range $variable := .Values.extraEnvVars }}
  {{- range $pattern, $value := $instead }}
    {{- if regexMatch $pattern $variable.name }}
      {{- fail (printf "extraEnvVars must not set %s: the chart derives it from %s" $variable.name $value) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $namespace := include "oxkeeper.namespace" . }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $running := dig "spec" "replicas" 0 $set | int }}
{{- $isOurs := dig "metadata" "labels" "helm.sh/chart" "" $set | hasPrefix "oxkeeper-" }}

{{- /* Pods assume that replicaCount is the size of any ensemble that another chart left on their volumes. */}}
{{- if and .Values.persistence.enabled (not (or $isOurs $running .Values.persistence.existingClaim)) }}
  {{- $claim := printf "%s-%s-" .Values.persistence.name $name }}
  {{- $found := 0 }}
  {{- range $ordinal := until 255 }}
    {{- if le $ordinal (max $replicas $found) }}
      {{- if lookup "v1" "PersistentVolumeClaim" $namespace (print $claim $ordinal) }}
        {{- $found = add1 $ordinal }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and $found (ne $found $replicas) }}
    {{- fail (printf "the claims %s* belong to %d members: install with replicaCount=%d and scale afterwards, or remove the claims of members that had left the ensemble" $claim $found $found) }}
  {{- end }}
{{- end }}

{{- with $set }}
  {{- /* Pod 0 is replaced last. Until then, old and new pods could each form a quorum. */}}
  {{- if and $isOurs $running (ne $running $replicas) }}
    {{- with lookup "v1" "Pod" $namespace (print $name "-0") }}
      {{- $isOurs = toJson .spec.containers | contains "--scaling-port=" }}
    {{- end }}
  {{- end }}
  {{- if and (not $isOurs) $running (ne $running $replicas) }}
    {{- fail (printf "%s has %d members: migrate it with replicaCount=%d, and scale afterwards" $name $running $running) }}
  {{- end }}
  {{- $ready := dig "status" "readyReplicas" 0 . | int }}
  {{- if le $replicas (div $ready 2) }}
    {{- fail (printf "%s has %d members, and a majority must remain: set replicaCount to %d or more" $name $ready (div $ready 2 | add1)) }}
  {{- end }}
{{- end }}
