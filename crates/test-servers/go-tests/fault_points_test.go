package example

import (
	"fmt"
	"regexp"
	"runtime"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"oxkeeper/zktest"
)

// report collects the failures that TryEveryFault reports.
type report struct {
	testing.TB
	text string
}

func (r *report) Errorf(format string, args ...any) { r.text += fmt.Sprintf(format+"\n", args...) }
func (r *report) Fatalf(format string, args ...any) { r.Errorf(format, args...); runtime.Goexit() }

func expectReport(t *testing.T, pattern string, scenario func(testing.TB, *zktest.FaultRun), settings ...string) {
	t.Helper()
	failures, done := &report{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		zktest.TryEveryFault(failures, scenario, settings...)
	}()
	<-done
	if !regexp.MustCompile(pattern).MatchString(failures.text) {
		t.Errorf("%q does not match:\n%s", pattern, failures.text)
	}
}

func connectWithLockPath(t testing.TB, addrs ...string) *zk.Conn {
	client, _, err := zk.Connect(addrs, 40*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	if _, err := client.Create("/lock", nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	return client
}

func TestRecipeLockDeadlocks(t *testing.T) {
	t.Parallel()
	pattern := "when request 2, `getChildren /lock`, was lost.\n.*session: /lock/_c_.*\n.*=2:lose-request\n.*_test.go:.* deadlock"
	expectReport(t, pattern, func(t testing.TB, run *zktest.FaultRun) {
		client := connectWithLockPath(t, run.Addrs...)
		lock := zk.NewLock(client, "/lock", zk.WorldACL(zk.PermAll))
		run.StartFaults(client.SessionID(), "/lock")
		err := lock.Lock()
		run.StopFaults()
		// A failed attempt cannot be unlocked, so its znode would block every other client.
		for err != nil {
			var contenders []string
			if contenders, _, err = client.Children("/lock"); len(contenders) > 0 {
				t.Fatal("deadlock:", lock.Unlock())
			}
		}
	})
}

func TestBlockedOrPanickingScenarioIsReported(t *testing.T) {
	t.Parallel()
	expectReport(t, "(?s)timed out after 1 s.*select", func(testing.TB, *zktest.FaultRun) { select {} }, "--run-timeout=1")
	expectReport(t, "(?s)failed without any fault.*panic: bug.*cleaned up", func(t testing.TB, _ *zktest.FaultRun) {
		t.Cleanup(func() { t.Log("cleaned up") })
		panic("bug")
	})
	expectReport(t, "failed without any fault", func(testing.TB, *zktest.FaultRun) { runtime.Goexit() })
	expectReport(t, "line break", func(_ testing.TB, run *zktest.FaultRun) { run.StartFaults(1, "/a\nkill 1") })
}

func TestFaultFiresAtTheChosenRequest(t *testing.T) {
	t.Parallel()
	ensemble := zktest.NewEnsemble(t, 3)
	client := connectWithLockPath(t, ensemble.Addrs...)
	session := client.SessionID()
	ensemble.Servers[0].FailAt(session, 1, zktest.Expire, "")
	ensemble.FailAt(session, 1, zktest.LoseResponse, "/lock")
	if _, _, err := client.Exists("/"); err != nil || ensemble.Fired(session) != "" {
		t.Fatal("the fault fired outside its prefix:", err)
	}
	if err := client.Delete("/lock", -1); err == nil || ensemble.Servers[0].Fired(session) != "delete /lock" {
		t.Fatal("the fault did not fire")
	}
}
