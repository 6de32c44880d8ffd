# shellcheck shell=bash
# What fetch.sh fetches for the applications with Kerberos: Hadoop's elector, and HBase.
jars Hadoop 3.4.1 pom-hadoop.xml jars-hadoop hadoop.version
jars HBase 2.6.4-hadoop3 pom-hbase.xml jars-hbase hbase.version
