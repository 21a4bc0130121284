package introspect

import (
	"bytes"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/command"
)

// Wall returns the time that is reported to clients, in Unix nanoseconds. It comes from the wall clock, from the
// clocks of a majority of nodes in a cluster, or from the debug clock.
func (s *Server) Wall() int64 {
	if s.ClockAhead == nil {
		return s.Clock()
	}
	for {
		ahead := s.ClockAhead()
		if now := s.Clock(); s.ClockAhead() == ahead {
			return now - int64(ahead)
		}
	}
}

// clockCommands defines TIME and DEBUG.
func (s *Server) clockCommands() []command.Command {
	return []command.Command{
		{
			Name: "time", Group: "server", Since: "0.1.0",
			Summary: "Shows the server's time",
			Reply:   "seconds microseconds",
			Arity:   1, Flags: command.Fast,
			Traits: command.Traits{Sidecar: true},
			Conn: func(c *command.ConnCtx) {
				ns := s.Wall()
				c.W.Array(2)
				c.W.BulkInt(ns / 1e9)
				c.W.BulkInt(ns % 1e9 / 1e3)
			},
		},
		{
			Name: "debug", Group: "server", Since: "0.1.0",
			Syntax:  "subcommand [argument ...]",
			Summary: "Changes the server's clock, state and ports, for tests; needs --enable-debug-command",
			Arity:   -2,
			Traits:  command.Traits{Categories: command.Dangerous},
			Sub: []command.Command{
				{
					Name: "clock", Syntax: "<+duration | date | ns | REAL>",
					Summary: "Stops the clock after a duration, at a date or at a time in Unix nanoseconds, or lets it run again; for tests, with --enable-debug-command",
					Arity:   3, Flags: command.Admin, Conn: s.runDebugClock,
					Traits: command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
				},
				{
					Name: "outage", Syntax: "<ON | OFF>", Since: "0.10.0",
					Summary: "Closes the Redis ports and all other connections, or opens the ports again; needs --enable-debug-command",
					Arity:   3, Flags: command.Admin, Conn: s.runDebugOutage,
					Traits: command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
				},
				{
					Name:    "stamp",
					Summary: "Shows the time of the current decisions, in Unix nanoseconds",
					Arity:   2, Flags: command.Admin | command.Fast | command.ReadOnly,
					Traits: command.Traits{Scope: command.NoKeys, Route: command.ToAnyShard, Audit: command.NotAudited},
					Run: func(c *command.Ctx) {
						if !c.Debug {
							c.W.Error(command.ErrNoDebug)
							return
						}
						c.W.Int(c.Tx.Now())
					},
				},
				{
					Name:    "reset",
					Summary: "Deletes everything except limits from configuration files; needs --enable-debug-command",
					Arity:   2, Flags: command.Admin,
					Traits: command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
					Conn: func(c *command.ConnCtx) {
						if s.Debug == nil {
							c.W.Error(command.ErrNoDebug)
							return
						}
						replyOKOrError(c, s.Debug.Reset())
					},
				},
			},
		},
	}
}

// runDebugClock changes the clock between two batches, so that the next command already uses it, even in the
// same pipeline.
func (s *Server) runDebugClock(c *command.ConnCtx) {
	if s.Debug == nil {
		c.W.Error(command.ErrNoDebug)
		return
	}
	if command.EqualFold(c.Args[2], "REAL") {
		s.Debug.RunClock()
		s.setDebugClock(false, 0)
		c.W.OK()
		return
	}
	now := s.Debug.Now()
	ns, ok := parseDebugTime(c.Args[2], now)
	if !ok {
		last := time.Unix(0, limit.MaxTime).UTC().Format(time.DateOnly)
		c.W.Error(command.ErrInvalid("time", c.Args[2], "+60s, 2030-02-01, 2030-02-01T09:00:00Z, unix nanoseconds or REAL, for a time from 1970 to "+last))
		return
	}
	s.setDebugClock(true, ns-now)
	s.Debug.FreezeClock(ns)
	c.W.OK()
}

// parseDebugTime returns the time that an argument of DEBUG CLOCK names, in unix ns. A date without a zone is in UTC.
func parseDebugTime(arg []byte, now int64) (int64, bool) {
	if text, relative := bytes.CutPrefix(arg, []byte("+")); relative {
		step, ok := limit.ParseDuration(text)
		return now + step, ok && step <= limit.MaxTime-now
	}
	for _, layout := range []string{time.DateOnly, time.RFC3339, "2006-01-02T15:04:05"} {
		if t, err := time.Parse(layout, string(arg)); err == nil {
			return t.UnixNano(), t.Unix() >= 0 && !t.After(time.Unix(0, limit.MaxTime))
		}
	}
	ns, ok := command.ParseNumber(arg, limit.MaxTime)
	return int64(ns), ok
}

func (s *Server) runDebugOutage(c *command.ConnCtx) {
	on := command.EqualFold(c.Args[2], "ON")
	switch {
	case s.SetOutage == nil:
		c.W.Error(command.ErrNoDebug)
	case !on && !command.EqualFold(c.Args[2], "OFF"):
		c.W.Error(command.ErrSyntax)
	default:
		replyOKOrError(c, s.SetOutage(on, c.Conn.ID))
	}
}

// setDebugClock tells the keyspace whether the clock is frozen, and its step in ns. Call it before freezing the clock
// and after resuming, so that a frozen time in the future never enters the keyspace's sequence of unique timestamps.
func (s *Server) setDebugClock(stopped bool, step int64) {
	if s.Asker.State != nil {
		s.Asker.State.SetDebugClock(stopped)
		s.Asker.State.NoteDebugStep(step)
	}
}
