# Sourced by fetch.sh: the clients that `make compat-flow` needs besides kazoo.
# shellcheck shell=bash disable=SC2154 # here is fetch.sh's
# shellcheck source=/dev/null # Curator 5
. "$here/fetch/gate/curator.sh"
jars "Pulsar's metadata store" 3.0.7 pom-pulsar-metadata.xml clients/pulsar-metadata-3.0.7 pulsar.version
