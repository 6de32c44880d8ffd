/**
 * ZooKeeper servers for tests: on free ports, in a temporary folder, and gone afterwards.
 *
 * <p>A setting is a line of zoo.cfg ({@code "tickTime=100"}) or a property ({@code "-Djute.maxbuffer=4096"}).
 * Every call returns when its consequences are over, elections included. One that cannot be done throws an
 * {@link java.lang.IllegalStateException}.
 */
package oxkeeper.test;
