// Package zktest gives a test ZooKeeper servers of its own: on free ports, in a temporary folder,
// and gone when the test ends. It runs the program that OXKEEPER_BIN names, or oxkeeper from PATH.
//
// A setting is a line of zoo.cfg ("tickTime=100") or a property ("-Djute.maxbuffer=4096"). Every
// call returns when its consequences are over, elections included. One that cannot be done fails
// the test by Fatalf, so call from the goroutine of the test that has started the servers.
package zktest

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// A Server runs alone, or is a member of an Ensemble.
type Server struct {
	ID   int    // As in myid, from 1.
	Addr string // Where clients connect, as host:port.

	supervisor *supervisor
}

// An Ensemble is several servers that serve as one.
type Ensemble struct {
	Servers []*Server
	Addrs   []string // Where clients connect.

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

// Stop ends the server by SIGTERM. It keeps its port and its data.
func (s *Server) Stop() {
	s.supervisor.t.Helper()
	s.supervisor.ask("stop", s.ID)
}

// Kill ends the server by SIGKILL. It keeps its port and its data.
func (s *Server) Kill() {
	s.supervisor.t.Helper()
	s.supervisor.ask("kill", s.ID)
}

// Restart starts the server again, after stopping it if it runs.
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

// Leader returns the server that leads. It fails the test if there is no quorum.
func (e *Ensemble) Leader() *Server {
	e.supervisor.t.Helper()
	id, err := strconv.Atoi(e.supervisor.ask("leader"))
	e.supervisor.check(err)
	return e.Servers[id-1]
}

// Partition cuts these servers off from the others, in place of an earlier partition.
func (e *Ensemble) Partition(side ...*Server) {
	e.supervisor.t.Helper()
	words := []any{"partition"}
	for _, s := range side {
		if s.supervisor != e.supervisor {
			e.supervisor.t.Fatalf("zktest: %s is none of this ensemble's servers", s.Addr)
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
