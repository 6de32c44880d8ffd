#!/bin/bash
# Replaces the JDK commands, and prints the equivalent command for this image.
case "${0##*/} $*" in
    keytool*) instead="openssl (the server reads PEM, PKCS12 and JKS stores)" ;;
    jps*) instead="pgrep oxkeeper" ;;
    jcmd* | jstack*) instead="kill -QUIT 1 (writes the state of each thread to the log)" ;;
    *ZooKeeperMain*) instead="zkCli.sh" ;;
    *FourLetterWordMain*) instead="oxkeeper four-letter-word HOST PORT WORD" ;;
    *PurgeTxnLog*) instead="zkCleanup.sh" ;;
    *TxnLogToolkit* | *LogFormatter*) instead="zkTxnLogToolkit.sh" ;;
    *SnapshotFormatter*) instead="zkSnapShotToolkit.sh" ;;
    *QuorumPeerMain* | *ZooKeeperServerMain*) instead="oxkeeper serve [-Dname=value ...] zoo.cfg" ;;
    *) instead="an oxkeeper subcommand (see oxkeeper --help)" ;;
esac
echo "${0##*/}: this image runs Oxkeeper and does not include Java. Use this instead: $instead" >&2
exit 127
