package introspect

import "github.com/stint-dev/stint/server/internal/command"

// saveCommands defines SAVE, BGSAVE and LASTSAVE.
func (s *Server) saveCommands() []command.Command {
	return []command.Command{
		{
			Name: "save", Group: "server", Since: "0.1.0",
			Summary: "Writes the state file, and replies when it is complete",
			Arity:   1, Flags: command.Admin | command.Slow,
			Traits: command.Traits{Audit: command.Audited},
			Conn: func(c *command.ConnCtx) {
				if s.saveOrReplyError(c, Persister.Save) {
					c.W.OK()
				}
			},
		},
		{
			Name: "bgsave", Group: "server", Since: "0.1.0",
			Syntax:  "[SCHEDULE]",
			Summary: "Starts to write the state file, and replies without waiting for it",
			Arity:   -1, Flags: command.Admin,
			Traits: command.Traits{Audit: command.Audited},
			Conn: func(c *command.ConnCtx) {
				if len(c.Args) > 2 || (len(c.Args) == 2 && !command.EqualFold(c.Args[1], "SCHEDULE")) {
					c.W.Error(command.ErrSyntax)
					return
				}
				if s.saveOrReplyError(c, Persister.BackgroundSave) {
					c.W.Simple("Background saving started")
				}
			},
		},
		{
			Name: "lastsave", Group: "server", Since: "0.1.0",
			Summary: "Shows when the state file was last complete, in Unix seconds",
			Arity:   1, Flags: command.Fast,
			Traits: command.Traits{Categories: command.Dangerous},
			Conn:   func(c *command.ConnCtx) { c.W.Int(s.lastSaveUnix()) },
		},
	}
}

// saveOrReplyError runs f and reports whether it succeeded. If there is no state file, or f fails, it writes an
// error reply.
func (s *Server) saveOrReplyError(c *command.ConnCtx, f func(Persister) error) bool {
	switch {
	case s.Persist != nil:
		if err := f(s.Persist); err != nil {
			c.W.Error("ERR the state could not be saved: " + err.Error())
			return false
		}
		return true
	case s.Cluster != nil:
		c.W.Error("ERR there is nothing to save: every acknowledged write is already in the Raft log on disk. Use RAFT SNAPSHOT to compact the log")
	default:
		c.W.Error("ERR persistence is disabled: the server runs with --durability none")
	}
	return false
}

// lastSaveUnix returns the time of the last save in Unix seconds, or the server's start time if there was no save.
func (s *Server) lastSaveUnix() int64 {
	if s.Persist != nil {
		if t := s.Persist.Info().LastSave; !t.IsZero() {
			return t.Unix()
		}
	}
	return s.Started.Unix()
}
