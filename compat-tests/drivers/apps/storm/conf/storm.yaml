storm.zookeeper.servers: [127.0.0.1, 127.0.0.2, 127.0.0.3]
storm.zookeeper.session.timeout: {{session}}
storm.local.dir: "{{home}}/local"
storm.local.hostname: localhost
storm.log4j2.conf.dir: "{{home}}/conf"
storm.nimbus.retry.times: 0
nimbus.thrift.port: {{port:nimbus}}
supervisor.thrift.port: {{port:supervisor}}
supervisor.slots.ports: [{{port:worker}}]
worker.childopts: -Xmx256m
# Workers tell Nimbus their exact counts each second, by way of ZooKeeper.
executor.metrics.frequency.secs: 1
topology.stats.sample.rate: 1.0
topology.bolt.wait.progressive.level2.count: 1
topology.bolt.wait.progressive.level3.sleep.millis: 50
