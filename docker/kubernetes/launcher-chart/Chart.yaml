apiVersion: v2
name: zookeeper
description: Three Apache ZooKeeper servers that zkServer.sh starts, as in another project's chart, for the test of the java stand-in
version: 1.0.0
