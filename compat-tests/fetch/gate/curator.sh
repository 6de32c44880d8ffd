# shellcheck shell=bash
# The Curator release that the suites `membership`, `manual`, `failover` and `flow` drive.
jars Curator 5.9.0 pom-curator.xml clients/curator-5.9.0 curator.version
