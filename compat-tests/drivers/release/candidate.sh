#!/usr/bin/env bash
# Runs the driver of `make release-candidate` on the manual's real pages, with stand-in suites.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

suites=docker/release/candidate/suites.txt
summary=docs/internals/reliability.md
applications=docs/getting-started/applications.md
candidate() { python3 -B "$root/docker/release/candidate/main.py" ../state "$@"; }

targets=$(make --quiet -C "$root" help)
while read -r _ target _; do
    assert_contains "$targets" "make $target "
done < <(grep '^[a-z]' "$root/$suites")

git init --quiet --initial-branch=main checkout
(cd "$root" && cp --parents $suites $summary $applications docs/reference/compatibility.md compat-tests/docs.sh "$work/checkout")
cd checkout
printf '%s %s\n' {good,flaky,killed,absent,partial}{,} >$suites
cat >Makefile <<'END'
.SILENT:
.RECIPEPREFIX := >
good:
> echo "run$(ONLY)$(OXKEEPER_BIN)" >>../runs
> printf '[1/3] test long ... skipped: run make flaky\n2 passed, 0 failed, 1 skipped\n'
> $(SIDE_EFFECT)
flaky:
> mkdir -p $(OX_RESULTS)/app-suites
> [ $(FAILURES) = 1 ] || echo '| `hbase` | second attempt |' >$(OX_RESULTS)/app-suites/hbase
> echo '| `kafka` | $(FAILURES) failures |' >$(OX_RESULTS)/app-suites/kafka
> echo '7 passed, $(FAILURES) failed, 0 skipped'; exit $(FAILURES)
killed:
> [ -e ../killed ] || { touch ../killed; echo 'test early ... FAILED'; kill -KILL $$PPID; }
absent:
> printf 'test pods ... skipped: requires root\n0 passed, 0 failed, 1 skipped\n'; false
partial:
> $(SIDE_EFFECT)
> printf 'test arm ... skipped: no $(CURDIR)/qemu\n1 passed, 0 failed, 1 skipped\n'
END
commit_all .

echo "== a resumed run repeats only the interrupted suite, and the environment narrows none"
FAILURES=1 ONLY=one OXKEEPER_BIN=other assert_fails_with "1 passed, 1 failed, 3 skipped" candidate
export FAILURES=0
assert_fails_with "2 passed, 1 failed, 2 skipped" candidate
assert_equal "$(<../runs)" run

echo "== a second attempt does not replace the first"
output=$(candidate flaky)
assert_equal "${output##*$'\n'}" "3 passed, 0 failed, 2 skipped"
for text in '`make flaky` | 7 | 1 | 0 |' '| failed, then passed |' '| interrupted after a failure, then passed |' \
    '`absent` skipped `pods`: requires root' '`partial` skipped `arm`: no qemu'; do
    assert_contains "$(<$summary)" "$text"
done
assert_contains "$(<$applications)" '| `kafka` | 1 failures |'
assert_contains "$(<$applications)" '| `hbase` | second attempt |'

echo "== an interrupted rerun is resumed, also after the fuzzer has saved an input"
rm ../killed
assert_fails_with "2 passed, 0 failed, 3 skipped" candidate killed
install -D /dev/null crates/verification/ox-fuzz/regressions/finding
assert_contains "$(candidate)" "killed: running"

echo "== a skip after a failed download is a failure"
SIDE_EFFECT="echo fetch: qemu not available: timeout" assert_fails_with "3 passed, 1 failed, 1 skipped" candidate partial

echo "== a terminated run stops every process of its suite"
mkfifo ../suite
SIDE_EFFECT="sleep 600 >../suite; true" python3 -B "$root/docker/release/candidate/main.py" ../state good >/dev/null &
{
    kill $!
    timeout 30 cat
} <../suite
wait

echo "== a client without a result keeps its dated row"
clients=docs/reference/compatibility.md
install -D /dev/stdin ../rows/peers/kazoo <<<'| kazoo | 99.0 | PyPI |'
compat-tests/docs.sh ../rows $clients
assert_equal "$(git diff --unified=0 $clients | grep -o '^[-+]| [^|]*|')" $'-| kazoo |\n+| kazoo |'

echo "== results belong to one commit"
assert_fails_with "no suite named typo" candidate typo
SIDE_EFFECT="echo edit >>$summary" assert_fails_with "$summary differs from commit" candidate good
commit_all .
assert_fails_with "1 passed, 0 failed, 4 skipped" candidate good
