#!/usr/bin/env bash
# Runs the driver of `make release-candidate` on the real pages of results, with stand-in suites.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

suites=docker/release/candidate/suites.txt
page=docs/reference/test-results.md
details=compat-tests/results.md
candidate() { python3 -B "$root/docker/release/candidate/main.py" ../state "$@"; }
suites_run_by() { "$@" | sed -n 's/: running, .*//p' | xargs; }

targets=$(make --quiet -C "$root" help)
while read -r _ _ target _; do
    assert_contains "$targets" "make $target "
done < <(grep '^[a-z]' "$root/$suites")

git init --quiet --initial-branch=main checkout
(cd "$root" && cp --parents $suites $page $details Cargo.toml docker/release/names.sh compat-tests/docs.sh "$work/checkout")
cd checkout
assert_fails_with "no suite named typo" candidate typo
for line in 'good typo good' 'good code' 'good code "good'; do
    echo "$line" >$suites
    assert_fails_with "$suites:1: " candidate
done
cat >$suites <<'END'
good     everything  good
flaky    libraries   flaky FIRST={seed}
killed   server      killed
absent   examples    absent
partial  code        partial
[optional]
long     code        long
END
cat >Makefile <<'END'
.SILENT:
.RECIPEPREFIX := >
good:
> echo "run$(ONLY)$(OXKEEPER_BIN)" >>../runs
> printf '[1/3] test long ... skipped: run make flaky\n2 passed, 0 failed, 1 skipped\n'
> $(SIDE_EFFECT)
flaky:
> echo $(FIRST) >>../seeds
> echo '7 passed, $(FAILURES) failed, 0 skipped'; exit $(FAILURES)
long:
> mkdir -p $(OX_RESULTS)/app-suites
> echo '| `kafka` | $(FAILURES) failures |' >$(OX_RESULTS)/app-suites/kafka; exit $(FAILURES)
killed:
> [ -e ../killed ] || { touch ../killed; echo 'test early ... FAILED'; kill -KILL $$PPID; }
absent:
> [ -z "$(SKIP)" ] || { printf 'test pods ... skipped: requires root\n0 passed, 0 failed, 1 skipped\n'; false; }
partial:
> $(SIDE_EFFECT)
> [ -z "$(SKIP)" ] || printf 'test arm ... skipped: no $(CURDIR)/qemu\n1 passed, 0 failed, 1 skipped\n'
END
commit_all .

echo "== a resumed run repeats only the interrupted suite, and the environment narrows none"
FAILURES=1 ONLY=one OXKEEPER_BIN=other assert_fails_with "1 passed, 1 failed, 3 skipped" candidate
export FAILURES=0
SKIP=yes assert_fails_with "2 passed, 1 failed, 2 skipped" candidate
assert_equal "$(<../runs)" run

echo "== the report shows every attempt, and the page the last one"
output=$(candidate flaky) || true
assert_equal "${output##*$'\n'}" "3 passed, 0 failed, 2 skipped"
assert_contains "$output" $'flaky: failed, then passed\nkilled: interrupted after a failure, then passed'
for text in "for Oxkeeper $version, on" "FIRST=$(tail -n 1 ../seeds)\` | passed | 7 | 0 | 0 |" \
    '`absent` skipped `pods`: requires root' '`partial` skipped `arm`: no qemu'; do
    assert_contains "$(<$page)" "$text"
done

echo "== a suite that has never run has no row"
assert_equal "$(sed -n '/^<!-- begin /,/^<!-- end /s/^| `\([a-z-]*\)` |.*/\1/p' $page | xargs)" "good flaky killed absent partial"

echo "== a suite that was skipped, wholly or in part, fails the check until it passes"
assert_fails_with "3 passed, 0 failed, 2 skipped" candidate
assert_fails_with "4 passed, 0 failed, 1 skipped" candidate absent
SKIP=yes assert_fails_with "3 passed, 0 failed, 2 skipped" candidate absent
assert_fails_with "4 passed, 0 failed, 1 skipped" candidate partial
candidate absent >/dev/null

echo "== a seed is replaced only after it has passed"
candidate flaky >/dev/null
assert_equal "$(uniq --count ../seeds | awk '{ print $1 }' | xargs)" "2 1"

echo "== an optional suite runs and counts only on request"
FAILURES=1 assert_fails_with "5 passed, 1 failed, 0 skipped" candidate all
output=$(candidate)
assert_contains "$output" "long (optional, not counted): failed"
assert_equal "$(suites_run_by candidate long)" long
assert_equal "$(suites_run_by candidate all)" ""
assert_contains "$(<$details)" "| \`kafka\` | 0 failures | $version |"

echo "== a suite without an attempt keeps its row"
row=$(grep '^| `long` |' $page)
mv ../state ../saved
candidate good >/dev/null || true
assert_contains "$(<$page)" "$row"
rm -r ../state
mv ../saved ../state
candidate >/dev/null

echo "== committing the results repeats no suite, and leaves them unchanged"
commit_all .
assert_equal "$(suites_run_by candidate all)" ""
git diff --exit-code

echo "== a commit repeats the suites that can read its files"
while read -r file expected; do
    install -D /dev/null "$file"
    commit_all .
    assert_equal "$(suites_run_by candidate)" "$expected"
done <<'END'
README.md good
docs/operating/backup.md good
compat-tests/excused-failures.md good
crates/apache-spec/quorum.md good
docs/getting-started/testing.md good absent
docker/chart/values.yaml good absent partial
docs/reference/faults.md good killed absent partial
docs/monitoring/alerts.yml good killed absent partial
compat-tests/Cargo.toml good flaky killed absent partial
crates/core/ox-config/src/keys/introduction.md good flaky killed absent partial
END
sed -i 's/{seed}/& SEEDS=2/' $suites
commit_all .
assert_equal "$(suites_run_by candidate)" "good flaky"

echo "== an interrupted rerun is resumed, also after the fuzzer has saved an input"
rm ../killed
assert_fails_with "4 passed, 0 failed, 1 skipped" candidate killed
install -D /dev/null crates/verification/ox-fuzz/regressions/finding
assert_contains "$(candidate)" "killed: running"
rm -r crates/verification

echo "== a skip after a failed download is a failure"
SKIP=yes SIDE_EFFECT="echo fetch: qemu not available: timeout" assert_fails_with "4 passed, 1 failed, 0 skipped" candidate partial

echo "== a required suite that reports a failed test has failed, whatever its exit code"
SIDE_EFFECT="echo 1 passed, 1 failed, 0 skipped" assert_fails_with "3 passed, 2 failed, 0 skipped" candidate good

echo "== a terminated run stops every process of its suite"
mkfifo ../suite
SIDE_EFFECT="sleep 600 >../suite; true" python3 -B "$root/docker/release/candidate/main.py" ../state good >/dev/null &
{
    kill $!
    timeout 30 cat
} <../suite
wait

echo "== a client without a result keeps its row"
commit_all .
install -D /dev/stdin ../rows/peers/kazoo <<<'| kazoo | 99.0 | PyPI |'
compat-tests/docs.sh ../rows $details
assert_equal "$(git diff --unified=0 $details | grep -o '^[-+]| [^|]*|')" $'-| kazoo |\n+| kazoo |'

echo "== a suite has no result if its own inputs change while it runs"
commit="echo edit >>README.md; git -c commit.gpgsign=false commit --quiet --all --message edit"
SIDE_EFFECT=$commit assert_fails_with "changed the inputs of good" candidate good
SIDE_EFFECT=$commit assert_fails_with "failed, then passed" candidate partial
for file in $page $details; do
    SIDE_EFFECT="echo edit >>$file" assert_fails_with "$file has uncommitted changes" candidate good
    commit_all .
    assert_equal "$(suites_run_by candidate)" good
done
