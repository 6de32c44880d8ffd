<?xml version="1.0" encoding="UTF-8"?>
<!-- The jars of Druid's services. Sigar is not in Maven Central, and only a monitor needs it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper.compat</groupId>
  <artifactId>druid</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.druid</groupId>
      <artifactId>druid-services</artifactId>
      <version>33.0.0</version>
      <exclusions>
        <exclusion>
          <groupId>org.hyperic</groupId>
          <artifactId>sigar</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
