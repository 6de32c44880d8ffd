<?xml version="1.0" encoding="UTF-8"?>
<!-- The jars of Pulsar's metadata store, without its RocksDB and etcd backends; fetch.sh names the version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper.compat</groupId>
  <artifactId>pulsar-metadata</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.pulsar</groupId>
      <artifactId>pulsar-metadata</artifactId>
      <version>${pulsar.version}</version>
      <exclusions>
        <exclusion><groupId>io.etcd</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.rocksdb</groupId><artifactId>*</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
