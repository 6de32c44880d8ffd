apiVersion: v2
name: oxkeeper
description: A Helm chart for Oxkeeper, a drop-in replacement for Apache ZooKeeper
type: application
version: 0.7.0
appVersion: 0.7.0
keywords: [zookeeper, coordination]
