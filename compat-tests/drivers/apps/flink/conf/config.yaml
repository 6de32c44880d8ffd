high-availability.type: zookeeper
high-availability.storageDir: "file://{{home}}/ha"
high-availability.zookeeper.quorum: "{{servers}}"
high-availability.zookeeper.client.session-timeout: "{{session}} ms"
jobmanager.rpc.address: 127.0.0.1
rest.address: 127.0.0.1
rest.port: "{{port}}"
rest.cache.checkpoint-statistics.timeout: 100 ms
execution.target: remote
execution.checkpointing.interval: 500 ms
execution.checkpointing.dir: "file://{{home}}/checkpoints"
restart-strategy.type: fixed-delay
restart-strategy.fixed-delay.attempts: 1000
pekko.ask.timeout: 60 s
taskmanager.host: 127.0.0.1
taskmanager.numberOfTaskSlots: 2
# Flink's own script would work these out.
taskmanager.cpu.cores: 1
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.framework.off-heap.size: 128m
taskmanager.memory.task.heap.size: 128m
taskmanager.memory.task.off-heap.size: 0m
taskmanager.memory.managed.size: 16m
taskmanager.memory.network.min: 16m
taskmanager.memory.network.max: 16m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.jvm-overhead.min: 192m
taskmanager.memory.jvm-overhead.max: 192m
