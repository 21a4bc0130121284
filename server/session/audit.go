package session

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/acl"
	"github.com/stint-dev/stint/server/internal/audit"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/upstream"
)

// The node that a client is connected to writes the audit line, because only it also sees the changes whose outcome is
// unknown. Scripts write their own, where they run.

// mayAudit reports whether a command can be an administrative change.
func (s *Session) mayAudit(cmd int32) bool { return cmd != refused && s.server.Audit.May(cmd) }

// auditLine returns the line for a command, without its result. Action is empty if it needs none. Call it before the
// command runs: those around it can change the user, or delete the policy that makes a DEL a reset.
func (s *Session) auditLine(cmd int32, args [][]byte) audit.Line {
	if !s.mayAudit(cmd) {
		return audit.Line{}
	}
	decision := s.conn.Name == upstream.ClientName && s.command(cmd).Name == "enforce"
	if decision {
		// A sidecar sends one for each request of a gateway. Anybody can take its name, so the first is logged.
		if s.enforces {
			return audit.Line{}
		}
		s.enforces = true
	}
	via := "resp"
	if s.tx != nil && s.tx.open {
		via = "multi"
	}
	return audit.Line{
		User: acl.ClientOf(&s.conn).User, Client: s.conn.Addr, Via: cmp.Or(s.via, via),
		Action: s.server.Audit.Action(s.command(cmd), args), Decision: decision,
	}
}

// waitsForLog reports whether the reply to a command waits for an audit line. An event loop must not run it, because
// its other connections would wait too.
func (s *Session) waitsForLog(cmd int32, args [][]byte) bool {
	if s.mayAudit(cmd) {
		return s.server.Audit.Action(s.command(cmd), args) != ""
	}
	if s.tx == nil || s.command(cmd).Name != "exec" {
		return false
	}
	return slices.ContainsFunc(s.tx.queue, func(r store.Request) bool { return s.mayAudit(r.Cmd) && s.waitsForLog(r.Cmd, r.Args) })
}

// auditLines returns a line for each request to the store, or nil if none needs one.
func (s *Session) auditLines(requests []store.Request) (lines []audit.Line) {
	for i := range requests {
		if r := &requests[i]; s.mayAudit(r.Cmd) && s.command(r.Cmd).Store() {
			if line := s.auditLine(r.Cmd, r.Args); line.Action != "" {
				if lines == nil {
					lines = make([]audit.Line, len(requests))
				}
				lines[i] = line
			}
		}
	}
	return lines
}

// auditBatch logs the lines of those requests that have a reply.
func (s *Session) auditBatch(lines []audit.Line, replies []byte) {
	for i := 0; i < len(lines) && len(replies) > 0; i++ {
		s.server.Audit.Write(lines[i], replies)
		replies = replies[check.ReplySize(replies):]
	}
}

// auditExec logs the lines of a transaction, whose EXEC has this reply.
func (s *Session) auditExec(lines []audit.Line, reply []byte) {
	switch {
	case reply[0] == '-':
		for _, line := range lines {
			s.server.Audit.Write(line, reply)
		}
	case reply[0] == '*' && reply[1] != '-': // else a watched key has changed
		_, replies, _ := bytes.Cut(reply, []byte("\n"))
		s.auditBatch(lines, replies)
	}
}
