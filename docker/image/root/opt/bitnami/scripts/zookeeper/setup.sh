#!/bin/bash
# Writes the configuration from Bitnami's environment variables without starting the server.
exec /oxkeeper container drop-in --like bitnami -- true
