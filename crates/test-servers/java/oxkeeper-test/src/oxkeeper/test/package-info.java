/**
 * Disposable ZooKeeper servers for tests. They use free ports and a temporary directory, which is deleted on close.
 *
 * <p>A setting is a zoo.cfg line ({@code "tickTime=100"}) or a system property ({@code "-Djute.maxbuffer=4096"}).
 * Methods block until they have taken effect. Except for {@code pause}, that includes any leader election.
 * They throw {@link java.lang.IllegalStateException} on failure.
 */
package oxkeeper.test;
