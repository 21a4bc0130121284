package introspect

import (
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/traits"
)

// slowlogCommands is SLOWLOG: the latest slow commands.
func (s *Server) slowlogCommands() []command.Command {
	return []command.Command{{
		Name: "slowlog", Group: "server", Since: "0.1.0",
		Syntax:  "subcommand [argument ...]",
		Summary: "Shows commands that took longer than slowlog-log-slower-than",
		Arity:   -2,
		Traits:  traits.Set{FamilyCategories: traits.SlowInRedis, Sidecar: true},
		Sub: []command.Command{
			{
				Name: "get", Syntax: "[count]",
				Summary: "Shows the latest 10 slow commands, or as many as you say, or all with -1",
				Rows:    "number time microseconds words client name",
				Arity:   -2, Flags: command.Admin, Conn: s.runSlowlogGet,
				Traits: traits.Set{Audit: traits.NotAudited},
			},
			{
				Name: "len", Summary: "Counts the slow commands", Arity: 2, Flags: command.Admin | command.Fast,
				Traits: traits.Set{Audit: traits.NotAudited},
				Conn:   func(c *command.ConnCtx) { c.W.Int(int64(s.Slowlog.len())) },
			},
			{
				Name: "reset", Summary: "Forgets the slow commands", Arity: 2, Flags: command.Admin | command.Fast,
				Traits: traits.Set{Audit: traits.Audited},
				Conn: func(c *command.ConnCtx) {
					s.Slowlog.reset()
					c.W.OK()
				},
			},
		},
	}}
}

// MaxSlowLog is the largest slowlog-max-len. An entry has at most 32 words of about 150 bytes, and its reply
// also has the name of the client: 5 KB and a little more. So all of them are at most 63 MB, and SLOWLOG GET
// -1 stays within the default of --max-output.
const MaxSlowLog = 10_000

// SlowLog has the latest slow commands. Any number of goroutines may use one.
type SlowLog struct {
	From   atomic.Int64 // µs from which a command is slow; below 0: none is
	MaxLen atomic.Int64 // entries kept, at most MaxSlowLog

	mu      sync.Mutex
	entries []slowEntry // the oldest first
	id      int64       // of the next entry
}

// slowEntry is a slow command, or the first of several that were slow together.
type slowEntry struct {
	id, unix, us int64
	args         []string
	addr, name   string
}

// meetsThreshold reports whether a command that took so many ns is slow.
func (l *SlowLog) meetsThreshold(ns int64) bool {
	from := l.From.Load()
	return from >= 0 && ns/1e3 >= from
}

func (l *SlowLog) add(e slowEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.id
	l.id++
	l.entries = append(l.entries, e)
	l.trimToMaxLen()
}

// trimToMaxLen removes the oldest entries if there are too many. The caller holds mu.
func (l *SlowLog) trimToMaxLen() {
	extra := max(0, len(l.entries)-int(l.MaxLen.Load()))
	clear(l.entries[:extra])
	l.entries = l.entries[extra:]
}

func (l *SlowLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

func (l *SlowLog) len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trimToMaxLen()
	return len(l.entries)
}

// latest returns up to n entries, the latest first.
func (l *SlowLog) latest(n int) []slowEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trimToMaxLen()
	latest := slices.Clone(l.entries[max(0, len(l.entries)-n):])
	slices.Reverse(latest)
	return latest
}

func (s *Server) runSlowlogGet(c *command.ConnCtx) {
	n := uint64(10)
	switch {
	case len(c.Args) > 3:
		c.W.Error(command.ErrArity(c.Cmd))
		return
	case len(c.Args) == 3 && string(c.Args[2]) == "-1":
		n = math.MaxInt
	case len(c.Args) == 3:
		var ok bool
		if n, ok = command.ParseNumber(c.Args[2], math.MaxInt); !ok {
			c.W.Error("ERR count should be greater than or equal to -1")
			return
		}
	}
	user := s.Users.Current().Find(c.Conn.User)
	rows, hidden := []any{}, user == nil || !user.ReadsAll() // arguments have the keys and values of others
	for _, e := range s.Slowlog.latest(int(n)) {
		args := make([]any, len(e.args))
		for i, arg := range e.args {
			args[i] = arg
			if hidden && i > 0 {
				args[i] = "(redacted)"
			}
		}
		rows = append(rows, []any{e.id, e.unix, e.us, args, e.addr, e.name})
	}
	c.W.Value(rows)
}

// What an entry shows of a command, as in Redis.
const (
	maxSlowArgs = 32  // words, with our own remarks
	maxSlowArg  = 128 // bytes of a word
)

// formatSlowlogArgs returns the words of a command for SLOWLOG: shortened, and without secrets. If n is above 1, it is
// the first of so many that ran together, and the last word says so.
func formatSlowlogArgs(cmd *command.Command, args [][]byte, n int) []string {
	maxArgs := maxSlowArgs
	if n > 1 {
		maxArgs--
	}
	out := make([]string, 0, min(len(args)+1, maxSlowArgs))
	for i, arg := range args {
		if i == maxArgs-1 && len(args) > maxArgs {
			out = append(out, "... ("+strconv.Itoa(len(args)-i)+" more arguments)")
			break
		}
		switch {
		case i > 0 && cmd.Secret != nil && cmd.Secret(args, i):
			out = append(out, "(redacted)")
		case len(arg) > maxSlowArg:
			out = append(out, string(arg[:maxSlowArg])+"... ("+strconv.Itoa(len(arg)-maxSlowArg)+" more bytes)")
		default:
			out = append(out, string(arg))
		}
	}
	if n > 1 {
		out = append(out, "... (the first of "+strconv.Itoa(n)+" commands of a pipeline; the time is of all)")
	}
	return out
}
