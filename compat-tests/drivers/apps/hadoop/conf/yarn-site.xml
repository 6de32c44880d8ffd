<configuration>
  <property name="yarn.resourcemanager.zk-address" value="{{servers}}"/>
  <property name="yarn.resourcemanager.zk-timeout-ms" value="{{session}}"/>
  <property name="yarn.resourcemanager.cluster-id" value="cluster"/>
  <property name="yarn.resourcemanager.ha.enabled" value="true"/>
  <property name="yarn.resourcemanager.ha.rm-ids" value="manager-1,manager-2"/>
  <property name="yarn.resourcemanager.ha.id" value="{{name}}"/>
  <property name="yarn.resourcemanager.recovery.enabled" value="true"/>
  <property name="yarn.resourcemanager.store.class" value="org.apache.hadoop.yarn.server.resourcemanager.recovery.ZKRMStateStore"/>
  <property name="yarn.client.failover-sleep-base-ms" value="200"/>
  <property name="yarn.client.failover-sleep-max-ms" value="200"/>
  <property name="yarn.client.application-client-protocol.poll-interval-ms" value="50"/>
  <property name="yarn.resourcemanager.hostname.manager-1" value="127.0.0.1"/>
  <property name="yarn.resourcemanager.webapp.address.manager-1" value="127.0.0.1:{{port:manager-1}}"/>
  <property name="yarn.resourcemanager.address.manager-1" value="127.0.0.1:{{port:manager-1.rpc}}"/>
  <property name="yarn.resourcemanager.scheduler.address.manager-1" value="127.0.0.1:{{port:manager-1.scheduler}}"/>
  <property name="yarn.resourcemanager.resource-tracker.address.manager-1" value="127.0.0.1:{{port:manager-1.resource-tracker}}"/>
  <property name="yarn.resourcemanager.admin.address.manager-1" value="127.0.0.1:{{port:manager-1.admin}}"/>
  <property name="yarn.resourcemanager.hostname.manager-2" value="127.0.0.1"/>
  <property name="yarn.resourcemanager.webapp.address.manager-2" value="127.0.0.1:{{port:manager-2}}"/>
  <property name="yarn.resourcemanager.address.manager-2" value="127.0.0.1:{{port:manager-2.rpc}}"/>
  <property name="yarn.resourcemanager.scheduler.address.manager-2" value="127.0.0.1:{{port:manager-2.scheduler}}"/>
  <property name="yarn.resourcemanager.resource-tracker.address.manager-2" value="127.0.0.1:{{port:manager-2.resource-tracker}}"/>
  <property name="yarn.resourcemanager.admin.address.manager-2" value="127.0.0.1:{{port:manager-2.admin}}"/>
</configuration>
