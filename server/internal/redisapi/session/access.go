package session

import (
	"errors"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
)

// access holds the connection's user and permissions under the current ACL file.
type access struct {
	users  *acl.Set
	user   *acl.User
	rights *acl.User     // nil if the user is unrestricted
	caller *store.Caller // created on first use
}

var errRevoked = errors.New("the ACL file no longer allows the connection")

// refreshACL picks up a reloaded ACL file, and reports whether the connection may stay open.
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

// resolveUser looks up the connection's user. If a reload has just removed or disabled the user, it marks the
// connection for closing.
func (s *Session) resolveUser(users *acl.Set) {
	user := s.server.Users.Enabled(users, s.conn.User)
	if user == nil && s.conn.Authenticated {
		s.conn.Authenticated, s.conn.Closing = false, true
	}
	s.access = access{users: users, user: user, rights: user.Rights()}
}

// leadingPermittedCommands returns the items from w.next up to the first item that the ACL forbids. If the item at w.next is
// itself forbidden, it returns the denial instead.
func (s *Session) leadingPermittedCommands(w *pipelineWork) ([]store.Request, *acl.Denial) {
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

// replyNoPerm appends a NOPERM error. Like any rejected command, this aborts an open transaction.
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

// recheckQueuedACL returns an error reply if an ACL reload has forbidden a command since it was queued, and nil
// otherwise.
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

// callerFor returns the client's identity and permissions if cmd needs them at run time, and nil otherwise.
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
