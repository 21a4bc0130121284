package scripts

import (
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/command"
)

// aclError returns the error for a call that the script's user may not make, or "".
func (r *runner) aclError(c *command.Command, args [][]byte) string {
	d := r.rights.Check(c, args)
	if d == nil {
		return ""
	}
	r.rights.Denied(d, acl.InScript, acl.Client{Addr: r.ctx.Caller.Addr, User: r.ctx.Caller.User})
	return "ERR ACL failure in script: " + d.Text()
}

// Permits implements redis.acl_check_cmd.
func (r *runner) Permits(args [][]byte) (permitted, valid bool) {
	c := r.Table.Called(args)
	if c == nil || !c.Takes(len(args)) {
		return false, false
	}
	return r.rights == nil || r.rights.Check(c, args) == nil, true
}

const errAuditStalled = "ERR the server's log is stalled and cannot accept the audit line for this change: check the process that reads the server's standard error"

// isBlockedByAuditLog reports whether a call must be rejected because its audit line cannot be queued. That happens
// when the log is stalled and its queue is full. A script cannot wait for the log, because other requests are
// waiting for the script.
func (r *runner) isBlockedByAuditLog(c *command.Command, args [][]byte) bool {
	return audit.May(c) && audit.Action(c, args, r.ctx.Tx) != "" && audit.Congested(r.ctx.Log)
}

// auditCall logs an administrative change once the script's changes are applied. reply is the reply to the audited
// command.
func (r *runner) auditCall(c *command.Command, args [][]byte, reply []byte) {
	action := audit.Action(c, args, r.ctx.Tx)
	if action == "" {
		return
	}
	line := audit.Line{User: "(unknown)", Via: "script", Action: action}
	line.SetResult(reply)
	if by := r.ctx.Caller; by != nil {
		line.User, line.Client = by.User, by.Addr
	}
	r.reserveMemory(len(line.Action), "its audit lines took more than 64 MiB")
	log := r.ctx.Log
	r.ctx.Tx.After(func() { audit.Post(log, line) })
}
