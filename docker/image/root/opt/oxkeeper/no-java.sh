#!/bin/bash
# Stands where Java's commands were, and says what to call instead.
case "${0##*/} $*" in
    keytool*) instead="openssl; the server reads stores in PEM, PKCS12 and JKS" ;;
    jps*) instead="pgrep oxkeeper" ;;
    jcmd* | jstack*) instead="kill -QUIT 1; the log then says what the threads do" ;;
    *ZooKeeperMain*) instead="zkCli.sh" ;;
    *FourLetterWordMain*) instead="oxkeeper four-letter-word HOST PORT WORD" ;;
    *PurgeTxnLog*) instead="zkCleanup.sh" ;;
    *TxnLogToolkit* | *LogFormatter*) instead="zkTxnLogToolkit.sh" ;;
    *SnapshotFormatter*) instead="zkSnapShotToolkit.sh" ;;
    *QuorumPeerMain* | *ZooKeeperServerMain*) instead="oxkeeper serve [-Dname=value ...] zoo.cfg" ;;
    *) instead="one of the commands that oxkeeper --help lists" ;;
esac
echo "${0##*/}: this image runs Oxkeeper, and has no Java. Call instead: $instead" >&2
exit 127
