package introspect

import (
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Param is one setting as CONFIG shows it.
type Param struct {
	Name   string        // lower case; Redis's name if it has one
	Flag   string        // the command line flag without dashes, or ""
	Secret bool          // SLOWLOG must not show its value
	Get    func() string // returns the current value

	// Set checks a new value and returns a function that applies it, or an error that says what is allowed. Set is
	// nil if the setting cannot change at run time.
	Set func(value string) (apply func(), err error)
	// Share, if not nil, sends a validated value to the nodes on which the setting takes effect. It runs before
	// CONFIG SET applies any value locally. If Share fails, no value is applied locally.
	Share func(value string) error
}

// findConfigParam looks up a setting by name, ignoring case. It returns nil if there is none.
func (s *Server) findConfigParam(name []byte) *Param {
	for i := range s.Config {
		if command.EqualFold(name, s.Config[i].Name) {
			return &s.Config[i]
		}
	}
	return nil
}

// configCommands defines CONFIG.
func (s *Server) configCommands() []command.Command {
	return []command.Command{{
		Name: "config", Group: "server", Since: "0.1.0",
		Syntax:  "subcommand [argument ...]",
		Summary: "Shows and changes settings",
		Arity:   -2,
		Traits:  command.Traits{FamilyCategories: command.SlowInRedis, Sidecar: true},
		Sub: []command.Command{
			{
				Name: "get", Syntax: "pattern [pattern ...]",
				Summary: "Shows the settings that match", Arity: -3, Flags: command.Admin, Conn: s.runConfigGet,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "set", Syntax: "parameter value [parameter value ...]",
				Summary: "Changes settings until the next start", Arity: -4, Flags: command.Admin, Conn: s.runConfigSet,
				// Unknown names and their values are secret too: such a name may be a mistyped requirepass, or the
				// password itself.
				Secret: func(args [][]byte, i int) bool {
					if i < 2 {
						return false
					}
					p := s.findConfigParam(args[i-i%2])
					return p == nil || (p.Secret && i%2 == 1)
				},
				Traits: command.Traits{Audit: command.Audited},
			},
			{
				Name: "resetstat", Summary: "Sets the counters of INFO to 0", Arity: 2, Flags: command.Admin, Conn: s.runConfigResetStat,
				Traits: command.Traits{Audit: command.Audited},
			},
		},
	}}
}

func (s *Server) runConfigGet(c *command.ConnCtx) {
	left := input.MaxPattern
	for _, pattern := range c.Args[2:] {
		left -= max(len(pattern), 1)
		if left < 0 {
			c.W.Error(command.ErrPattern(pattern))
			return
		}
	}
	found := resp.Map{}
	for _, p := range s.Config {
		if slices.ContainsFunc(c.Args[2:], func(pattern []byte) bool { return input.MatchGlobFold(pattern, p.Name) }) {
			found = append(found, p.Name, p.Get())
		}
	}
	c.W.Value(found)
}

// runConfigSet checks every value before it applies the first one.
func (s *Server) runConfigSet(c *command.ConnCtx) {
	pairs := c.Args[2:]
	if len(pairs)%2 != 0 {
		c.W.Error(command.ErrArity(c.Cmd))
		return
	}
	failed := func(name, reason string) {
		c.W.Error("ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + reason)
	}
	seen := map[string]bool{}
	var apply []func()
	for ; len(pairs) > 0; pairs = pairs[2:] {
		p := s.findConfigParam(pairs[0])
		switch {
		case p == nil:
			c.W.Error("ERR Unknown option or number of arguments for CONFIG SET - " + policy.Quote(pairs[0]))
			return
		case seen[p.Name]:
			failed(p.Name, "duplicate parameter")
			return
		case p.Set == nil && p.Flag == "":
			failed(p.Name, "can't set immutable config")
			return
		case p.Set == nil:
			failed(p.Name, "can't set immutable config: restart stint with --"+p.Flag)
			return
		}
		seen[p.Name] = true
		f, err := p.Set(string(pairs[1]))
		if err != nil {
			failed(p.Name, err.Error())
			return
		}
		apply = append(apply, f)
	}
	for pair := range slices.Chunk(c.Args[2:], 2) {
		if p := s.findConfigParam(pair[0]); p.Share != nil {
			if err := p.Share(string(pair[1])); err != nil {
				failed(p.Name, err.Error())
				return
			}
		}
	}
	for _, f := range apply {
		f()
	}
	c.W.OK()
}

func (s *Server) runConfigResetStat(c *command.ConnCtx) {
	s.TotalCommands() // drains the stripes into the total
	s.Counters.Commands.Store(0)
	s.Counters.AuthFailures.Store(0)
	s.Users.Log.ResetCounts()
	s.errors.reset()
	s.mergeUsageStripes()
	for i := range s.usage {
		s.usage[i].reset()
	}
	if s.ResetTraffic != nil {
		s.ResetTraffic()
	}
	c.W.OK()
}
