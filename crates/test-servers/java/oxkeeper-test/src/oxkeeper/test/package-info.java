/**
 * ZooKeeper servers for tests: on free ports, in a temporary folder, and gone afterwards.
 *
 * <p>A setting is a line of zoo.cfg ({@code "tickTime=100"}) or a property ({@code "-Djute.maxbuffer=4096"}).
 * Every call returns when it has taken effect, including any election, for which only {@code pause} does not wait.
 * A call that fails throws an {@link java.lang.IllegalStateException}.
 */
package oxkeeper.test;
