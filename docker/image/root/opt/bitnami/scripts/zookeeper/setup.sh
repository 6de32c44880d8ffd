#!/bin/bash
# Writes the configuration from Bitnami's variables, and starts nothing.
exec /oxkeeper container drop-in --like bitnami -- true
