<configuration>
  <property name="hbase.zookeeper.quorum" value="{{servers}}"/>
  <property name="zookeeper.session.timeout" value="{{session}}"/>
  <property name="hbase.cluster.distributed" value="true"/>
  <!-- Its files are on the local disk. The file system with checksums would hold back the end of a log. -->
  <property name="hbase.rootdir" value="file://{{home}}/root"/>
  <property name="fs.file.impl" value="org.apache.hadoop.fs.RawLocalFileSystem"/>
  <property name="hbase.unsafe.stream.capability.enforce" value="false"/>
  <property name="hbase.wal.provider" value="filesystem"/>
  <property name="hbase.tmp.dir" value="{{home}}/{{name}}/tmp"/>
  <property name="hbase.master.port" value="{{port}}"/>
  <property name="hbase.master.info.port" value="-1"/>
  <property name="hbase.regionserver.port" value="{{port}}"/>
  <property name="hbase.regionserver.info.port" value="-1"/>
  <property name="hbase.regionserver.handler.count" value="5"/>
  {{security}}
</configuration>
