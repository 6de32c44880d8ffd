// Package zktest runs ZooKeeper servers for a test, with free ports and a temporary directory, and
// removes them when the test ends. It uses the binary in OXKEEPER_BIN, or oxkeeper from PATH.
//
// A setting is a line of zoo.cfg ("tickTime=100") or a property ("-Djute.maxbuffer=4096"). Every
// call except Pause blocks until any resulting election completes. A call that fails ends the test
// with Fatalf, so make it from the goroutine of the test that started the servers.
package zktest

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// A Server is a standalone server, or a member of an Ensemble.
type Server struct {
	ID   int    // The server ID, as in myid. The first is 1.
	Addr string // The client address, as host:port.

	supervisor *supervisor
}

// An Ensemble is a group of replicated servers.
type Ensemble struct {
	Servers []*Server
	Addrs   []string // The members' client addresses.

	supervisor *supervisor
}

// NewServer starts a server.
func NewServer(t testing.TB, settings ...string) *Server {
	t.Helper()
	return NewEnsemble(t, 1, settings...).Servers[0]
}

// NewEnsemble starts an ensemble of size servers.
func NewEnsemble(t testing.TB, size int, settings ...string) *Ensemble {
	t.Helper()
	e := &Ensemble{supervisor: supervise(t, size, settings)}
	e.Addrs = strings.Split(e.supervisor.answer(), ",")
	for i, addr := range e.Addrs {
		e.Servers = append(e.Servers, &Server{ID: i + 1, Addr: addr, supervisor: e.supervisor})
	}
	return e
}

// Stop stops the server with SIGTERM. It keeps its port and its data.
func (s *Server) Stop() {
	s.supervisor.t.Helper()
	s.supervisor.ask("stop", s.ID)
}

// Kill kills the server with SIGKILL. It keeps its port and its data.
func (s *Server) Kill() {
	s.supervisor.t.Helper()
	s.supervisor.ask("kill", s.ID)
}

// Restart starts the server again, stopping it first if it is running.
func (s *Server) Restart() {
	s.supervisor.t.Helper()
	s.supervisor.ask("restart", s.ID)
}

// Log returns what the server has logged so far.
func (s *Server) Log() string {
	s.supervisor.t.Helper()
	log, err := os.ReadFile(s.supervisor.ask("log", s.ID))
	s.supervisor.check(err)
	return string(log)
}

// Leader returns the leader. It fails the test if there is no quorum.
func (e *Ensemble) Leader() *Server {
	e.supervisor.t.Helper()
	id, err := strconv.Atoi(e.supervisor.ask("leader"))
	e.supervisor.check(err)
	return e.Servers[id-1]
}

// Partition isolates these servers from the others, replacing any earlier partition.
func (e *Ensemble) Partition(side ...*Server) {
	e.supervisor.t.Helper()
	words := []any{"partition"}
	for _, s := range side {
		if s.supervisor != e.supervisor {
			e.supervisor.t.Fatalf("zktest: %s is not a member of this ensemble", s.Addr)
		}
		words = append(words, s.ID)
	}
	e.supervisor.ask(words...)
}

// Heal ends the partition.
func (e *Ensemble) Heal() {
	e.supervisor.t.Helper()
	e.supervisor.ask("heal")
}
