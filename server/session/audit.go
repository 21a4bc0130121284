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

// mayNeedAudit reports whether a command can be an administrative change.
func (s *Session) mayNeedAudit(cmd int32) bool { return cmd != rejectedCmd && s.server.Audit.May(cmd) }

// auditLine returns the line for a command, without its result. Action is empty if it needs none. Call it before the
// command runs: those around it can change the user, or delete the policy that makes a DEL a reset.
func (s *Session) auditLine(cmd int32, args [][]byte) audit.Line {
	if !s.mayNeedAudit(cmd) {
		return audit.Line{}
	}
	decision := s.conn.Name == upstream.ClientName && s.commandAt(cmd).Name == "enforce"
	if decision {
		// A sidecar sends one for each request of a gateway. Anybody can take its name, so the first is logged.
		if s.auditedEnforce {
			return audit.Line{}
		}
		s.auditedEnforce = true
	}
	via := "resp"
	if s.tx != nil && s.tx.open {
		via = "multi"
	}
	return audit.Line{
		User: acl.ClientOf(&s.conn).User, Client: s.conn.Addr, Via: cmp.Or(s.via, via),
		Action: s.server.Audit.Action(s.commandAt(cmd), args), Decision: decision,
	}
}

// waitsForAuditLog reports whether the reply to a command waits for an audit line. An event loop must not run it, because
// its other connections would wait too.
func (s *Session) waitsForAuditLog(cmd int32, args [][]byte) bool {
	if s.mayNeedAudit(cmd) {
		return s.server.Audit.Action(s.commandAt(cmd), args) != ""
	}
	if s.tx == nil || s.commandAt(cmd).Name != "exec" {
		return false
	}
	return slices.ContainsFunc(s.tx.queue, func(r store.Request) bool { return s.mayNeedAudit(r.Cmd) && s.waitsForAuditLog(r.Cmd, r.Args) })
}

// auditLines returns a line for each request to the store, or nil if none needs one.
func (s *Session) auditLines(requests []store.Request) (lines []audit.Line) {
	for i := range requests {
		if r := &requests[i]; s.mayNeedAudit(r.Cmd) && s.commandAt(r.Cmd).Store() {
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
