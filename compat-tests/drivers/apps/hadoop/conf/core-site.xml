<configuration>
  <property name="ha.zookeeper.quorum" value="{{servers}}"/>
  <property name="ha.zookeeper.session-timeout.ms" value="{{session}}"/>
  <property name="hadoop.tmp.dir" value="{{home}}/{{name}}"/>
</configuration>
