package session

import (
	"errors"

	"github.com/stint-dev/stint/server/internal/command"
)

// pipeline is the state of the current pipeline. A command belongs to the pipeline if it arrives before all earlier
// replies are sent. If the first reply is CLUSTERDOWN, no command of the pipeline may be applied, because some
// clients then resend all of them.
type pipeline struct {
	applied   bool   // some commands may have been applied
	continued bool   // more commands may follow the current batch
	downError string // if set, the remaining commands get this error instead of running
}

// errPipelineAborted closes a connection that got CLUSTERDOWN before its whole pipeline was read, because the
// unread commands must not run.
var errPipelineAborted = errors.New("no decision could be made, and the rest of the pipeline must not be run")

// begin is called before each group of commands that arrived together. The group starts a new pipeline unless
// p.continued is set.
func (p *pipeline) begin() { *p = pipeline{applied: p.applied && p.continued} }

// recordConnCommandOutcome updates s.pipe after a connection command. An admin command or SCRIPT FLUSH counts as
// possibly applied. If the command set c.NotApplied, for example because there is no leader, the error reply is
// written here.
func (s *Session) recordConnCommandOutcome(c *command.ConnCtx) {
	switch {
	case c.NotApplied == "":
		s.pipe.applied = s.pipe.applied || c.Cmd.Flags&command.Admin != 0 || c.Cmd.FullName() == "script|flush"
	case s.pipe.applied:
		c.W.Error(command.ErrIndeterminate("no decision can be made: " + c.NotApplied))
	default:
		s.pipe.downError = command.ErrDown(c.NotApplied)
		c.W.Error(s.pipe.downError)
	}
}
