package embedded

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/watch"
)

// loadUsers returns the users of the ACL file, or only the default user if there is no file. A node without a file
// still needs acl.Users, to enforce the permissions that other nodes send with forwarded commands.
func (c *Config) loadUsers(log *slog.Logger) (*acl.Users, error) {
	users := acl.New(introspect.NewTable(nil), log)
	if c.ACLFile == "" {
		return users, nil
	}
	set, err := c.readACLFile(users, log)
	if err == nil {
		users.Use(set)
	}
	return users, err
}

func (c *Config) readACLFile(users *acl.Users, log *slog.Logger) (*acl.Set, error) {
	set, err := users.Read(c.ACLFile, c.Password != "" || c.PasswordFile != "")
	if err != nil {
		return nil, optionErrorf("aclfile", "%v", err)
	}
	warnIfWorldReadable("the ACL file", c.ACLFile, log)
	return set, nil
}

// enableACLLoad makes the ACL LOAD command reload the ACL file, and returns the users.
func (s *Server) enableACLLoad() *acl.Users {
	if s.cfg.ACLFile != "" {
		s.secrets.users.Reload = func() error {
			return s.cfg.rewordError(s.reloadFile(context.Background(), "aclfile", aclLoad))
		}
	}
	return s.secrets.users
}

const aclLoad watch.Trigger = "ACL LOAD"

func (s *Server) reloadUsers(_ context.Context, a watch.Attempt) error {
	set, err := s.cfg.readACLFile(s.secrets.users, s.log)
	if err = cmp.Or(a.Confirm(), err); err != nil {
		a.Failed("the ACL file is rejected, and the previous users stay in use", s.log, s.cfg.rewordError(err))
		return err
	}
	s.secrets.users.Use(set)
	s.log.Info(a.Say("the ACL file is reloaded"), "file", s.cfg.ACLFile, "users", set.Len())
	return nil
}
