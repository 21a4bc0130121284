package session

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/backend/upstream"
	"github.com/stint-dev/stint/server/resp"
)

// Audit lines are written by the node that the client is connected to, because only that node also sees changes
// whose outcome is unknown. Changes made by a script are audited on the node that runs the script.

// mayNeedAudit reports whether a command can be an administrative change.
func (s *Session) mayNeedAudit(cmd int32) bool { return cmd != rejectedCmd && s.server.Audit.May(cmd) }

// auditLine returns the audit line for a command, without the result. Action is empty if the command is not
// audited. Call auditLine before the command runs, because the line depends on state that the pipeline can change.
// That state is the user, and the policies that tell whether a DEL resets a counter.
func (s *Session) auditLine(cmd int32, args [][]byte) audit.Line {
	if !s.mayNeedAudit(cmd) {
		return audit.Line{}
	}
	decision := s.conn.Name == upstream.ClientName && s.commandAt(cmd).Name == "enforce"
	if decision {
		// A sidecar sends an ENFORCE for every gateway request, so these are not audited. The first on each
		// connection is logged anyway, because any client can use the sidecar's client name.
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

// waitsForAuditLog reports whether a command's reply must wait until an audit line is written. Such a command must
// not run on an event loop, where it would block the other connections.
func (s *Session) waitsForAuditLog(cmd int32, args [][]byte) bool {
	if s.mayNeedAudit(cmd) {
		return s.server.Audit.Action(s.commandAt(cmd), args) != ""
	}
	if s.tx == nil || s.commandAt(cmd).Name != "exec" {
		return false
	}
	return slices.ContainsFunc(s.tx.queue, func(r store.Request) bool { return s.mayNeedAudit(r.Cmd) && s.waitsForAuditLog(r.Cmd, r.Args) })
}

// auditLines returns the audit lines for store requests, indexed like requests, or nil if no request is audited.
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

// auditBatch writes the audit line of each request that has a reply.
func (s *Session) auditBatch(lines []audit.Line, replies []byte) {
	for i := 0; i < len(lines) && len(replies) > 0; i++ {
		s.server.Audit.Write(lines[i], replies)
		replies = replies[resp.ReplySize(replies):]
	}
}

// auditExec writes the audit lines of a transaction, given the reply to its EXEC.
func (s *Session) auditExec(lines []audit.Line, reply []byte) {
	switch {
	case reply[0] == '-':
		for _, line := range lines {
			s.server.Audit.Write(line, reply)
		}
	case reply[0] == '*' && reply[1] != '-': // a null reply means that a watched key changed and nothing ran
		replies := resp.NewCursor(reply)
		replies.Next()
		s.auditBatch(lines, replies.Rest())
	}
}
