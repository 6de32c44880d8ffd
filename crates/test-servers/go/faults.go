package zktest

// Pause freezes the server with SIGSTOP. Its connections stay open. It does not wait for an election.
func (s *Server) Pause() {
	s.supervisor.t.Helper()
	s.supervisor.ask("pause", s.ID)
}

// Resume resumes a paused server.
func (s *Server) Resume() {
	s.supervisor.t.Helper()
	s.supervisor.ask("resume", s.ID)
}

// DisconnectAll closes the connections of all sessions on this server. The clients can reconnect.
func (s *Server) DisconnectAll() {
	s.supervisor.t.Helper()
	s.supervisor.ask("disconnect-all", s.ID)
}

// ExpireSession expires a session, and waits until its ephemeral znodes are deleted.
func (s *Server) ExpireSession(sessionID int64) {
	s.supervisor.t.Helper()
	s.supervisor.ask("expire", sessionID)
}

// Disconnect closes a session's connection, on any member. The client can reconnect.
func (s *Server) Disconnect(sessionID int64) {
	s.supervisor.t.Helper()
	s.supervisor.ask("disconnect", sessionID)
}

// CutOff closes a session's connection, and makes all members refuse the session until Restore.
func (s *Server) CutOff(sessionID int64) {
	s.supervisor.t.Helper()
	s.supervisor.ask("cut-off", sessionID)
}

// Restore lets a client reconnect after CutOff. Its session may have expired in the meantime.
func (s *Server) Restore(sessionID int64) {
	s.supervisor.t.Helper()
	s.supervisor.ask("restore", sessionID)
}

// ExpireSession expires a session, and waits until its ephemeral znodes are deleted.
func (e *Ensemble) ExpireSession(sessionID int64) {
	e.supervisor.t.Helper()
	e.supervisor.ask("expire", sessionID)
}

// Disconnect closes a session's connection, on any member. The client can reconnect.
func (e *Ensemble) Disconnect(sessionID int64) {
	e.supervisor.t.Helper()
	e.supervisor.ask("disconnect", sessionID)
}

// CutOff closes a session's connection, and makes all members refuse the session until Restore.
func (e *Ensemble) CutOff(sessionID int64) {
	e.supervisor.t.Helper()
	e.supervisor.ask("cut-off", sessionID)
}

// Restore lets a client reconnect after CutOff. Its session may have expired in the meantime.
func (e *Ensemble) Restore(sessionID int64) {
	e.supervisor.t.Helper()
	e.supervisor.ask("restore", sessionID)
}

// A Fault is what happens at a chosen request.
type Fault string

const (
	// LoseRequest closes the connection before the request is applied.
	LoseRequest Fault = "lose-request"
	// LoseResponse applies the request, and closes the connection without a response.
	LoseResponse Fault = "lose-response"
	// Expire expires the session before the request is applied.
	Expire Fault = "expire"
)

// FailAt sets a fault at the session's nth request from now whose path starts with pathPrefix.
func (s *Server) FailAt(sessionID int64, n int, fault Fault, pathPrefix string) {
	s.supervisor.t.Helper()
	s.supervisor.ask("fail-at", sessionID, n, fault, pathPrefix)
}

// Fired returns the operation on which the session's fault fired, or "" if it has not.
func (s *Server) Fired(sessionID int64) string {
	s.supervisor.t.Helper()
	return s.supervisor.ask("fired", sessionID)
}

// FailAt sets a fault at the session's nth request from now whose path starts with pathPrefix.
func (e *Ensemble) FailAt(sessionID int64, n int, fault Fault, pathPrefix string) {
	e.supervisor.t.Helper()
	e.supervisor.ask("fail-at", sessionID, n, fault, pathPrefix)
}

// Fired returns the operation on which the session's fault fired, or "" if it has not.
func (e *Ensemble) Fired(sessionID int64) string {
	e.supervisor.t.Helper()
	return e.supervisor.ask("fired", sessionID)
}
