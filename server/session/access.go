package session

import (
	"errors"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/acl"
)

// access is the user of a connection, as the ACL file has it now.
type access struct {
	users  *acl.Set
	user   *acl.User
	rights *acl.User     // nil: there is nothing to check
	caller *store.Caller // nil: not needed yet
}

var errRevoked = errors.New("the ACL file no longer allows the connection")

// refreshACL takes over a reloaded ACL file, and reports whether the connection may go on.
func (s *Session) refreshACL() bool {
	users := s.server.Users.Current()
	if users == s.access.users {
		return true
	}
	subscribed := s.conn.Inbox != nil && s.conn.Inbox.Count() > 0
	if s.conn.Authenticated && !users.Find(s.conn.User).Succeeds(s.access.user, subscribed) {
		return false
	}
	s.resolveUser(users)
	return true
}

// resolveUser looks up the connection's user. If a reload has just taken that away, the connection is closed.
func (s *Session) resolveUser(users *acl.Set) {
	user := s.server.Users.Enabled(users, s.conn.User)
	if user == nil && s.conn.Authenticated {
		s.conn.Authenticated, s.conn.Closing = false, true
	}
	s.access = access{users: users, user: user, rights: user.Rights()}
}

// permittedPrefix returns the next items up to the first that the user may not run. If that is the very next one, it returns
// the denial.
func (s *Session) permittedPrefix(w *pipelineWork) ([]store.Request, *acl.Denial) {
	rights := s.access.rights
	if rights == nil {
		return w.items[w.next:], nil
	}
	if w.checkedFor != rights || w.checked <= w.next {
		for w.checkedFor, w.checked = rights, w.next; w.checked < len(w.items); w.checked++ {
			item := &w.items[w.checked]
			if item.Cmd == rejectedCmd {
				continue
			}
			if d := rights.Check(s.commandAt(item.Cmd), item.Args); d != nil && w.checked == w.next {
				return nil, d
			} else if d != nil {
				break
			}
		}
	}
	return w.items[w.next:w.checked], nil
}

// replyNoPerm replies NOPERM. Like any refusal, it breaks a transaction.
func (s *Session) replyNoPerm(item *store.Request, d *acl.Denial, out []byte) []byte {
	line, in := "NOPERM "+d.Text(), acl.TopLevel
	if s.tx != nil && s.tx.open {
		s.tx.aborted, in = true, acl.InMulti
	}
	s.access.rights.Denied(d, in, acl.ClientOf(&s.conn))
	s.recordRejection(item, line)
	if s.isCommandNamed(item, "exec") {
		s.endTransaction()
		line = "EXECABORT Transaction discarded because of: " + line
	}
	return appendError(out, line)
}

// recheckQueuedACL returns the error for a queued command that a reload has forbidden since, or nil.
func (s *Session) recheckQueuedACL(rights *acl.User, q *store.Request) []byte {
	if rights == nil {
		return nil
	}
	d := rights.Check(s.commandAt(q.Cmd), q.Args)
	if d == nil {
		return nil
	}
	rights.Denied(d, acl.InMulti, acl.ClientOf(&s.conn))
	return appendError(nil, "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "+
		"This command is no longer allowed for the following reason: "+d.Text())
}

// callerFor returns the caller if the command needs it while it runs, or else nil.
func (s *Session) callerFor(cmd *command.Command) *store.Caller {
	if s.access.rights == nil && cmd.Group != "scripts" {
		return nil
	}
	return s.callerForSlowPath(cmd)
}

// callerForSlowPath is callerFor for a script or a restricted user. It is separate so that callerFor is inlined.
func (s *Session) callerForSlowPath(cmd *command.Command) *store.Caller {
	a := &s.access
	if cmd.Group != "scripts" && !a.rights.NeededBy(cmd) {
		return nil
	}
	if a.caller == nil {
		a.caller = &store.Caller{User: a.user.Name, Addr: s.conn.Addr}
		if a.rights != nil {
			a.caller.Rights = a.rights
		}
	}
	return a.caller
}
