<configuration>
  <property name="dfs.nameservices" value="cluster"/>
  <property name="dfs.ha.namenodes.cluster" value="namenode-1,namenode-2"/>
  <property name="dfs.ha.automatic-failover.enabled" value="true"/>
  <property name="dfs.ha.fencing.methods" value="shell(true)"/>
  <property name="dfs.namenode.shared.edits.dir" value="file://{{home}}/edits"/>
  <property name="dfs.namenode.safemode.extension" value="0"/>
  <property name="dfs.replication" value="1"/>
  <property name="dfs.heartbeat.interval" value="1s"/>
  <property name="dfs.client.failover.proxy.provider.cluster" value="org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider"/>
  <property name="dfs.client.failover.sleep.max.millis" value="500"/>
  <property name="dfs.datanode.address" value="127.0.0.1:0"/>
  <property name="dfs.datanode.http.address" value="127.0.0.1:0"/>
  <property name="dfs.datanode.ipc.address" value="127.0.0.1:0"/>
  <property name="dfs.namenode.rpc-address.cluster.namenode-1" value="127.0.0.1:{{port:namenode-1.rpc}}"/>
  <property name="dfs.namenode.http-address.cluster.namenode-1" value="127.0.0.1:{{port:namenode-1}}"/>
  <property name="dfs.ha.zkfc.port.cluster.namenode-1" value="{{port:zkfc-1}}"/>
  <property name="dfs.namenode.rpc-address.cluster.namenode-2" value="127.0.0.1:{{port:namenode-2.rpc}}"/>
  <property name="dfs.namenode.http-address.cluster.namenode-2" value="127.0.0.1:{{port:namenode-2}}"/>
  <property name="dfs.ha.zkfc.port.cluster.namenode-2" value="{{port:zkfc-2}}"/>
</configuration>
