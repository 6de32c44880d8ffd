# Sourced by `make run` and ensemble.sh.
# shellcheck shell=bash

# Sets CONSOLE_FLAGS to the options of `oxkeeper serve` that serve the web console on loopback: on
# port $1, or on any free port if that one is in use. Settings in zoo.cfg take precedence.
console_flags() {
  local port=$1 listening
  printf -v listening '^ *[0-9]+: [0-9A-F]+:%04X [0-9A-F:]+ 0A ' "$port"
  if [ -r /proc/net/tcp ]; then
    ! grep -qsE "$listening" /proc/net/tcp /proc/net/tcp6 || port=0
  elif (: < "/dev/tcp/127.0.0.1/$port") 2> /dev/null; then
    port=0
  fi
  # shellcheck disable=SC2034 # used by the caller
  CONSOLE_FLAGS=(
    -Dzookeeper.admin.enableServer=true -Dzookeeper.admin.serverAddress=127.0.0.1
    "-Dzookeeper.admin.serverPort=$port" -Dzookeeper.admin.console=write
    -Dzookeeper.admin.consolePublicDetails=true
  )
}
