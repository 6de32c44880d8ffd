# Sourced by fetch.sh: the clients that `make compat-flow` needs besides kazoo.
# shellcheck shell=bash
jars Curator 5.9.0 pom-curator.xml clients/curator-5.9.0 curator.version
jars "Pulsar's metadata store" 3.0.7 pom-pulsar-metadata.xml clients/pulsar-metadata-3.0.7 pulsar.version
