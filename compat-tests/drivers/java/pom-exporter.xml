<?xml version="1.0" encoding="UTF-8"?>
<!-- The agent of the Prometheus JMX exporter. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper.compat</groupId>
  <artifactId>jmx-exporter</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.prometheus.jmx</groupId>
      <artifactId>jmx_prometheus_javaagent</artifactId>
      <version>${exporter.version}</version>
    </dependency>
  </dependencies>
</project>
