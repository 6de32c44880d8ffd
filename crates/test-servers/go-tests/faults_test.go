// These tests run in a user's module, so that zktest itself does not depend on a client.
package example

import (
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"oxkeeper/zktest"
)

type sessionFaults interface {
	ExpireSession(int64)
	Disconnect(int64)
	CutOff(int64)
	Restore(int64)
}

// connect returns a client, and a function that checks the outcome of its next completed handshake.
func connect(t *testing.T, addrs ...string) (*zk.Conn, func(zk.State)) {
	states := make(chan zk.State, 16)
	client, _, err := zk.Connect(addrs, 30*time.Second, zk.WithEventCallback(func(event zk.Event) {
		if event.State == zk.StateHasSession || event.State == zk.StateExpired {
			states <- event.State
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	expect := func(want zk.State) {
		t.Helper()
		select {
		case got := <-states:
			if got != want {
				t.Fatalf("got %v, want %v", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("timed out waiting for %v", want)
		}
	}
	expect(zk.StateHasSession)
	return client, expect
}

func checkSessionFaults(t *testing.T, faults sessionFaults, addrs ...string) {
	client, expect := connect(t, addrs...)
	session := client.SessionID()
	faults.Disconnect(session)
	expect(zk.StateHasSession)
	faults.CutOff(session)
	if _, _, err := client.Exists("/"); err == nil {
		t.Fatal("a client that is cut off can read")
	}
	faults.Restore(session)
	expect(zk.StateHasSession)
	faults.ExpireSession(session)
	expect(zk.StateExpired)
}

func TestSessionFaultsOnAServer(t *testing.T) {
	t.Parallel()
	server := zktest.NewServer(t)
	checkSessionFaults(t, server, server.Addr)
}

func TestSessionFaultsOnAnEnsemble(t *testing.T) {
	t.Parallel()
	ensemble := zktest.NewEnsemble(t, 3)
	checkSessionFaults(t, ensemble, ensemble.Addrs...)
}

func TestPauseDelaysAReadAndDisconnectAllKeepsTheSession(t *testing.T) {
	t.Parallel()
	server := zktest.NewServer(t)
	client, expect := connect(t, server.Addr)
	server.Pause()
	read := make(chan error, 1)
	go func() {
		_, _, err := client.Exists("/")
		read <- err
	}()
	select {
	case err := <-read:
		t.Fatal("the read completed during the pause:", err)
	case <-time.After(200 * time.Millisecond):
	}
	server.Resume()
	if err := <-read; err != nil {
		t.Fatal(err)
	}
	server.DisconnectAll()
	expect(zk.StateHasSession)
}
