package session

import (
	"errors"

	"github.com/stint-dev/stint/server/command"
)

// pipeline describes the current pipeline: everything that arrives before all its replies are sent. Some
// clients send a whole pipeline again when its first reply is CLUSTERDOWN, so nothing of it may have been
// applied in that case.
type pipeline struct {
	applied   bool   // a part of it may have been applied
	continued bool   // more of it may follow the current batch
	downError string // the error for everything that is left of it, which is not run
}

// errPipelineAborted ends a connection whose pipeline was answered with CLUSTERDOWN before all of it was read, because
// the rest must not run.
var errPipelineAborted = errors.New("no decision could be made, and the rest of the pipeline must not be run")

// begin is called before the first command of what has arrived together. That is a new pipeline, unless it
// continues the last batch.
func (p *pipeline) begin() { *p = pipeline{applied: p.applied && p.continued} }

// recordConnCommandOutcome applies the rule of pipelines to a command that is not the store's. A command about the cluster may
// have failed because there is no leader, or may have changed something.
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
