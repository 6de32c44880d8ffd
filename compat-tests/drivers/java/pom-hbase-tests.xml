<?xml version="1.0" encoding="UTF-8"?>
<!-- The published tests of HBase, for `make compat-app-suites`. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper.compat</groupId>
  <artifactId>hbase-tests</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-zookeeper</artifactId><version>${app.version}</version></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-zookeeper</artifactId><version>${app.version}</version><classifier>tests</classifier></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-client</artifactId><version>${app.version}</version></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-client</artifactId><version>${app.version}</version><classifier>tests</classifier></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-common</artifactId><version>${app.version}</version></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-common</artifactId><version>${app.version}</version><classifier>tests</classifier></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-replication</artifactId><version>${app.version}</version></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-replication</artifactId><version>${app.version}</version><classifier>tests</classifier></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-logging</artifactId><version>${app.version}</version></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-logging</artifactId><version>${app.version}</version><classifier>tests</classifier></dependency>
    <dependency><groupId>org.apache.hbase</groupId><artifactId>hbase-annotations</artifactId><version>${app.version}</version><classifier>tests</classifier></dependency>
    <dependency><groupId>org.mockito</groupId><artifactId>mockito-core</artifactId><version>4.11.0</version></dependency>
    <dependency><groupId>org.hamcrest</groupId><artifactId>hamcrest-library</artifactId><version>1.3</version></dependency>
    <dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-core</artifactId><version>2.17.2</version></dependency>
    <dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-slf4j-impl</artifactId><version>2.17.2</version></dependency>
    <dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-1.2-api</artifactId><version>2.17.2</version></dependency>
    <dependency><groupId>org.junit.platform</groupId><artifactId>junit-platform-launcher</artifactId><version>1.10.2</version></dependency>
    <dependency><groupId>org.junit.platform</groupId><artifactId>junit-platform-commons</artifactId><version>1.10.2</version></dependency>
    <dependency><groupId>org.junit.vintage</groupId><artifactId>junit-vintage-engine</artifactId><version>5.10.2</version></dependency>
    <dependency><groupId>junit</groupId><artifactId>junit</artifactId><version>4.13.2</version></dependency>
  </dependencies>
</project>
