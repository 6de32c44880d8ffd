package zktest

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
)

// Turns the failure of a test into a panic, for refused to look at.
type panicking struct{ testing.TB }

func (panicking) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func refused(t *testing.T, want string, call func()) {
	t.Helper()
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
			t.Errorf("failed with %q, want %q", got, want)
		}
	}()
	call()
}

func TestOnlyAStoppedServerSaysGoodbye(t *testing.T) {
	server := NewServer(t)
	server.Kill()
	server.Restart()
	server.Stop()
	if log := server.Log(); strings.Count(log, "SIGTERM") != 1 {
		t.Fatal(log)
	}
}

func TestAPartitionLastsUntilItIsHealed(t *testing.T) {
	ensemble := NewEnsemble(panicking{t}, 3)
	ensemble.Partition(ensemble.Leader())
	killed := ensemble.Leader()
	killed.Kill()
	refused(t, "no leader", func() { ensemble.Leader() })
	ensemble.Heal()
	if ensemble.Leader() == killed {
		t.Fatal("a killed server leads")
	}
}

func TestAServerEndsWithItsTest(t *testing.T) {
	folder := t.TempDir()
	t.Setenv("TMPDIR", folder)
	t.Run("inner", func(t *testing.T) { NewServer(t) })
	if left, err := os.ReadDir(folder); err != nil || len(left) != 0 {
		t.Fatal(left, err)
	}
}

func TestMistakesAreNamed(t *testing.T) {
	refused(t, "tickTime", func() { NewServer(panicking{t}, "tickTime=soon") })
	refused(t, "not a member", func() { NewEnsemble(panicking{t}, 3).Partition(NewServer(t)) })
	for program, want := range map[string]string{t.TempDir() + "/missing": "OXKEEPER_BIN", "true": "no answer"} {
		t.Setenv("OXKEEPER_BIN", program)
		refused(t, want, func() { NewServer(panicking{t}) })
	}
}

func TestUnsupportedPlatformIsNamed(t *testing.T) {
	defer func(actual string) { system = actual }(system)
	system = "windows"
	t.Setenv("OXKEEPER_BIN", t.TempDir()+"/missing")
	refused(t, "unsupported platform windows", func() { NewServer(panicking{t}) })
}

func TestVictim(t *testing.T) {
	if os.Getenv("OX_VICTIM") == "" {
		t.Skip("has an ensemble until the suite test_servers kills it")
	}
	NewEnsemble(t, 3).Servers[0].Pause()
	fmt.Println("serving")
	_, _ = io.ReadAll(os.Stdin)
}
