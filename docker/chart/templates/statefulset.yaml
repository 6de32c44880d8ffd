{{- $name := include "oxkeeper.fullname" . }}
{{- $ports := .Values.containerPorts }}
{{- $persistence := .Values.persistence }}
{{- $disks := list (merge (dict "path" "/bitnami/zookeeper") $persistence) }}
{{- if and .Values.dataLogDir $persistence.dataLogDir.name }}
  {{- $disks = append $disks (merge (dict "path" .Values.dataLogDir) $persistence.dataLogDir) }}
{{- end }}
{{- $certificates := include "oxkeeper.certificates" . | fromJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "oxkeeper.metadata" (dict "root" $) }}
spec:
  serviceName: {{ include "oxkeeper.headless" . }}
  replicas: {{ int .Values.replicaCount }}
  podManagementPolicy: Parallel
  updateStrategy: {{ toJson .Values.updateStrategy }}
  {{- /* Apache ZooKeeper finds a replaced pod only through DNS. Pod 0 is replaced last. */}}
  {{- with lookup "v1" "Pod" (include "oxkeeper.namespace" .) (print $name "-0") }}
  {{- $isOurs := toJson .spec.containers | contains "--scaling-port=" }}
  {{- if and (gt (int $.Values.replicaCount) 1) (not $isOurs) }}
  # Lets the cached DNS answers for each new pod expire before the next one is replaced.
  minReadySeconds: 30
  {{- end }}
  {{- end }}
  revisionHistoryLimit: {{ int .Values.revisionHistoryLimit }}
  selector:
    matchLabels: {{ include "oxkeeper.selector" . }}
  template:
    metadata:
      labels: {{ include "oxkeeper.render" (list $ (merge (include "oxkeeper.selector" . | fromJson) .Values.podLabels .Values.commonLabels)) }}
      {{- $checksum := dict "checksum/secrets" (list .Values.auth .Values.tls | toJson | sha256sum) }}
      annotations: {{ include "oxkeeper.render" (list $ (merge $checksum .Values.podAnnotations)) }}
    spec:
      serviceAccountName: {{ include "oxkeeper.serviceAccount" . }}
      automountServiceAccountToken: {{ .Values.automountServiceAccountToken }}
      enableServiceLinks: false
      # Leaves time for a leader to hand over and for the server to shut down.
      terminationGracePeriodSeconds: 30
      {{- include "oxkeeper.imagePullSecrets" . | nindent 6 }}
      {{- if .Values.podSecurityContext.enabled }}
      securityContext: {{ include "oxkeeper.securityContext" (list $ .Values.podSecurityContext) }}
      {{- end }}
      {{- range $key := list "affinity" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" "schedulerName" "hostAliases" "dnsPolicy" "dnsConfig" "initContainers" }}
      {{- with index $.Values $key }}
      {{ $key }}: {{ include "oxkeeper.render" (list $ .) }}
      {{- end }}
      {{- end }}
      {{- if and .Values.podAntiAffinityPreset (not .Values.affinity) }}
      {{- $term := printf "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: %s}}" (include "oxkeeper.selector" .) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ $term }}}]
          {{- end }}
      {{- end }}
      containers:
        - name: zookeeper
          image: {{ include "oxkeeper.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/oxkeeper, container, pod]
          args:
            - --name=$(POD_NAME)
            - --domain={{ include "oxkeeper.headless" . }}.{{ include "oxkeeper.domain" . }}
            - --replicas=/chart/replicas
            - --first-id={{ int .Values.minServerId }}
            - --server-ports={{ $ports.follower }}:{{ $ports.election }}
            {{- /* The chart also recognizes its own pods by this flag. */}}
            - --scaling-port={{ $ports.scaling }}
            - --volume=/bitnami/zookeeper
            - {{ print "--data-dir=" ($persistence.dataDir | default ".") | quote }}
          env:
            {{- include "oxkeeper.environment" . | nindent 12 }}
          {{- include "oxkeeper.envFrom" . | nindent 10 }}
          ports:
            {{- range $key, $port := include "oxkeeper.clientPorts" . | fromYaml }}
            - {name: {{ $port }}, containerPort: {{ get $ports $key }}}
            {{- end }}
            {{- range list "follower" "election" }}
            - {name: {{ . }}, containerPort: {{ get $ports . }}}
            {{- end }}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: {{ $ports.metrics }}}
            {{- end }}
          {{- $alive := list "/oxkeeper" "container" "alive" }}
          {{- range $kind, $command := dict "startupProbe" $alive "livenessProbe" $alive "readinessProbe" (list "zkServer.sh" "status") }}
          {{- $custom := index $.Values (print "custom" (title $kind)) }}
          {{- $probe := index $.Values $kind }}
          {{- if $custom }}
          {{ $kind }}: {{ include "oxkeeper.render" (list $ $custom) }}
          {{- else if $probe.enabled }}
          {{ $kind }}: {{ set (omit $probe "enabled" "probeCommandTimeout") "exec" (dict "command" $command) | toJson }}
          {{- end }}
          {{- end }}
          {{- with .Values.lifecycleHooks }}
          lifecycle: {{ include "oxkeeper.render" (list $ .) }}
          {{- end }}
          resources: {{ toJson .Values.resources }}
          {{- if .Values.containerSecurityContext.enabled }}
          securityContext: {{ include "oxkeeper.securityContext" (list $ .Values.containerSecurityContext) }}
          {{- end }}
          volumeMounts:
            - {name: replicas, mountPath: /chart, readOnly: true}
            - {name: conf, mountPath: /opt/bitnami/zookeeper/conf}
            - {name: logs, mountPath: /opt/bitnami/zookeeper/logs}
            - {name: tmp, mountPath: /tmp}
            {{- range $disks }}
            - {name: {{ .name }}, mountPath: {{ quote .path }}}
            {{- end }}
            {{- range $side, $_ := $certificates }}
            - {name: {{ $side }}-certificates, mountPath: /certs/{{ $side }}, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ include "oxkeeper.render" (list $ .) }}
            {{- end }}
        {{- range .Values.sidecars }}
        - {{ include "oxkeeper.render" (list $ .) }}
        {{- end }}
      volumes:
        - {name: replicas, configMap: {name: {{ $name }}-replicas}}
        - {name: conf, emptyDir: {medium: Memory}}
        - {name: logs, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        {{- $claims := list }}
        {{- range $disks }}
        {{- if not $persistence.enabled }}
        - {name: {{ .name }}, emptyDir: {}}
        {{- else if .existingClaim }}
        - {name: {{ .name }}, persistentVolumeClaim: {claimName: {{ tpl .existingClaim $ | quote }}}}
        {{- else }}
          {{- $claims = append $claims . }}
        {{- end }}
        {{- end }}
        {{- range $side, $secret := $certificates }}
        - {name: {{ $side }}-certificates, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ include "oxkeeper.render" (list $ .) }}
        {{- end }}
  {{- with $claims }}
  volumeClaimTemplates:
    {{- range . }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ .name }}
        {{- range $key, $value := pick $persistence "annotations" "labels" }}
        {{- with $value }}
        {{ $key }}: {{ include "oxkeeper.render" (list $ .) }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: {{ toJson $persistence.accessModes }}
        resources:
          requests: {storage: {{ quote .size }}}
        {{- with coalesce $.Values.global.storageClass $persistence.storageClass $.Values.global.defaultStorageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        {{- with .selector }}
        selector: {{ include "oxkeeper.render" (list $ .) }}
        {{- end }}
    {{- end }}
  {{- end }}
