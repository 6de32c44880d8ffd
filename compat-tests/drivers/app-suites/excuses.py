"""The tolerated failures of the applications' tests, each with its traced cause and its rate."""

import math
from dataclasses import dataclass

# How often a test is repeated after it has lost a race.
REPEATS = 20
# How many runs Apache gets to reproduce the failure of a test that always fails on Oxkeeper.
APACHE_ATTEMPTS = 3


@dataclass
class Excuse:
    cause: str
    # Text that the test prints if it fails for this cause.
    symptom: str
    # The recorded rate on Oxkeeper. A test that always fails must fail on Apache too.
    failures: int
    runs: int

    def limit(self) -> int:
        """Returns how many repeats may fail, by the rule in compat-tests/src/excuses.rs."""
        rate = self.failures / self.runs
        expected = REPEATS * rate
        return min(REPEATS - 1, math.ceil(expected + 3 * math.sqrt(expected * (1 - rate))))


# A 200 ms pause between the two steps fails the tests on both servers, unless they are swapped.
KAFKA_EXPIRY_RACE = (
    "injectSessionExpiration queues the Expired event before it marks the client as closed, "
    "so Kafka can find the client alive and never open a new session"
)
KAFKA_MISSING_ACLS = "operation=WRITE, permissionType=ALLOW))> but was: <Set()>"

EXCUSES = {
    "AclAuthorizerWithZkSaslTest.testAclUpdateWithAuthFailure()": Excuse(
        cause=KAFKA_EXPIRY_RACE,
        symptom=KAFKA_MISSING_ACLS,
        failures=8,
        runs=30,
    ),
    "AclAuthorizerWithZkSaslTest.testAclUpdateWithSessionExpiration()": Excuse(
        cause=KAFKA_EXPIRY_RACE,
        symptom=KAFKA_MISSING_ACLS,
        failures=2,
        runs=16,
    ),
    # Pausing the controller for a second when the broker returns fails the test on both servers.
    "ControllerIntegrationTest.testAlterPartitionErrorsAfterUncleanElection()": Excuse(
        cause="the test takes a stopped broker for the new leader, and reads the state too early",
        symptom="UncleanElection(ControllerIntegrationTest.scala:1371)",
        failures=4,
        runs=24,
    ),
    "TestZKDelegationTokenSecretManager.testNodesLoadedAfterRestart": Excuse(
        cause="Hadoop reads a Curator cache without waiting for it to load",
        symptom="good dt should be in memory!",
        failures=4,
        runs=12,
    ),
    "TestZKRMStateStore.testZKRMStateStoreRealZK": Excuse(
        cause="the test takes an earlier write's notification for that of its last write",
        symptom="RMStateStoreTestBase.testRemoveAttempt(",
        failures=5,
        runs=5,
    ),
}
