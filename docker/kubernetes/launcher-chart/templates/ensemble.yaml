{{- $labels := dict "app.kubernetes.io/instance" "zk" "app.kubernetes.io/component" "zookeeper" | toJson }}
apiVersion: v1
kind: ConfigMap
metadata: {name: zk-zookeeper-config}
data:
  logback.xml: |
    <configuration>
      <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %p %m%n</pattern></encoder></appender>
      <root level="INFO"><appender-ref ref="out"/></root>
    </configuration>
  zoo.cfg: |
    dataDir=/data
    clientPort=2181
    tickTime=2000
    initLimit=10
    syncLimit=5
    admin.enableServer=false
    4lw.commands.whitelist=ruok,srvr
    {{- range $ordinal := until 3 }}
    server.{{ add1 $ordinal }}=zk-zookeeper-{{ $ordinal }}.zk-zookeeper-headless.{{ $.Release.Namespace }}.svc.cluster.local:2888:3888
    {{- end }}
---
apiVersion: v1
kind: Service
metadata: {name: zk-zookeeper}
spec:
  selector: {{ $labels }}
  ports: [{name: client, port: 2181}]
---
apiVersion: v1
kind: Service
metadata: {name: zk-zookeeper-headless}
spec:
  selector: {{ $labels }}
  clusterIP: None
  publishNotReadyAddresses: true
  ports: [{name: client, port: 2181}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zk-zookeeper}
spec:
  serviceName: zk-zookeeper-headless
  replicas: 3
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      securityContext: {fsGroup: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers: {{ .Values.initContainers | default list | toJson }}
      containers:
        - name: zookeeper
          image: localhost/launcher:test
          command:
            - sh
            - -ec
            - |
              echo $((${HOSTNAME##*-} + 1)) >/data/myid
              exec /zookeeper/bin/zkServer.sh start-foreground
          env:
            - {name: ZOOCFGDIR, value: /conf}
            - {name: ZOO_LOG_DIR, value: /tmp}
            - {name: JVMFLAGS, value: "-Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
            {{- range .Values.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          readinessProbe:
            exec:
              command: [bash, -c, "exec 3<>/dev/tcp/127.0.0.1/2181 && echo ruok >&3 && grep imok <&3"]
            periodSeconds: 5
            timeoutSeconds: 10
          securityContext:
            runAsUser: 1001
            runAsGroup: 1001
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: conf, mountPath: /conf}
            - {name: tmp, mountPath: /tmp}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: conf, configMap: {name: zk-zookeeper-config}}
        - {name: tmp, emptyDir: {}}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
