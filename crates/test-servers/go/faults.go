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
