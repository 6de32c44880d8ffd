"""The tolerated failures of the applications' tests, each with its traced cause and its rate."""

import math
from dataclasses import dataclass

# How often a test is repeated after it has lost a race.
REPEATS = 20


@dataclass
class Excuse:
    cause: str
    # Text that the JVM prints if the test fails for this cause.
    symptom: str
    # The recorded rate on Oxkeeper. A test that always fails must fail on Apache too.
    failures: int
    runs: int

    def limit(self) -> int:
        """Returns how many repeats may fail, by the rule in compat-tests/src/excuses.rs."""
        rate = self.failures / self.runs
        expected = REPEATS * rate
        return min(REPEATS - 1, math.ceil(expected + 3 * math.sqrt(expected * (1 - rate))))


EXCUSES = {
    "AclAuthorizerWithZkSaslTest.testAclUpdateWithAuthFailure()": Excuse(
        cause="a race between the steps of the client's injectSessionExpiration",
        # No message has been recorded, so only the rate is checked.
        symptom="",
        failures=6,
        runs=10,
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
