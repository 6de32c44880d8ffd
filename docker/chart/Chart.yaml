apiVersion: v2
name: oxkeeper
description: A Helm chart for Oxkeeper, a drop-in replacement for Apache ZooKeeper
type: application
version: 0.9.0
appVersion: 0.9.0
keywords: [zookeeper, coordination]
