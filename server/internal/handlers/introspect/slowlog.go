package introspect

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/server/internal/command"
)

// slowlogCommands defines SLOWLOG, which reports the latest slow commands.
func (s *Server) slowlogCommands() []command.Command {
	return []command.Command{{
		Name: "slowlog", Group: "server", Since: "0.1.0",
		Syntax:  "subcommand [argument ...]",
		Summary: "Shows commands that took longer than slowlog-log-slower-than",
		Arity:   -2,
		Traits:  command.Traits{FamilyCategories: command.SlowInRedis, Sidecar: true},
		Sub: []command.Command{
			{
				Name: "get", Syntax: "[count]",
				Summary: "Shows the latest 10 slow commands, or as many as you say, or all with -1",
				Rows:    "number time microseconds words client name",
				Arity:   -2, Flags: command.Admin, Conn: s.runSlowlogGet,
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "len", Summary: "Counts the slow commands", Arity: 2, Flags: command.Admin | command.Fast,
				Traits: command.Traits{Audit: command.NotAudited},
				Conn:   func(c *command.ConnCtx) { c.W.Int(int64(s.Slowlog.len())) },
			},
			{
				Name: "reset", Summary: "Forgets the slow commands", Arity: 2, Flags: command.Admin | command.Fast,
				Traits: command.Traits{Audit: command.Audited},
				Conn: func(c *command.ConnCtx) {
					s.Slowlog.reset()
					c.W.OK()
				},
			},
		},
	}}
}

// MaxSlowLog is the maximum value of slowlog-max-len. An entry has up to 32 args of about 150 bytes (5 KB), plus
// the client's name. A full log is thus at most 63 MB, so the reply to SLOWLOG GET -1 fits in the default
// --max-output.
const MaxSlowLog = 10_000

// SlowLog stores the latest slow commands. It is safe for concurrent use.
type SlowLog struct {
	From   atomic.Int64 // the threshold in µs; a negative value disables logging
	MaxLen atomic.Int64 // entries kept, at most MaxSlowLog

	mu      sync.Mutex
	entries []slowEntry // the oldest first
	id      int64       // the ID of the next entry
}

// slowEntry is a slow command, or the first command of a slow batch.
type slowEntry struct {
	id, unix, us int64
	args         []string
	addr, name   string
}

// meetsThreshold reports whether a command that took ns nanoseconds should be logged.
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

// dropMentions removes the entries with an argument that contains text.
func (l *SlowLog) dropMentions(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mentions := func(arg string) bool { return strings.Contains(arg, text) }
	l.entries = slices.DeleteFunc(l.entries, func(e slowEntry) bool { return slices.ContainsFunc(e.args[1:], mentions) })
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
	rows, hidden := []any{}, user == nil || !user.ReadsAll() // redact the args, which can contain other users' keys and values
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

// Size limits of a SLOWLOG entry, as in Redis.
const (
	maxSlowArgs = 32  // args per entry, including the "..." notes
	maxSlowArg  = 128 // bytes per arg
)

// formatSlowlogArgs returns a command's args for SLOWLOG, truncated and with secrets redacted. If n > 1, the
// command was the first in a batch of n, and a final note says so.
func formatSlowlogArgs(c *command.Conn, cmd *command.Command, args [][]byte, n int) []string {
	maxArgs := maxSlowArgs
	if n > 1 {
		maxArgs--
	}
	nameWords := 1 + strings.Count(cmd.FullName(), "|")
	out := make([]string, 0, min(len(args)+1, maxSlowArgs))
	for i, arg := range args {
		if i == maxArgs-1 && len(args) > maxArgs {
			out = append(out, "... ("+strconv.Itoa(len(args)-i)+" more arguments)")
			break
		}
		switch {
		case i > 0 && cmd.Secret != nil && cmd.Secret(args, i), i >= nameWords && c.Name == command.OperatorName:
			out = append(out, "(redacted)")
		case len(arg) > maxSlowArg:
			out = append(out, string(arg[:maxSlowArg])+"... ("+strconv.Itoa(len(arg)-maxSlowArg)+" more bytes)")
		default:
			out = append(out, string(arg))
		}
	}
	if n > 1 {
		out = append(out, "... (the first of "+strconv.Itoa(n)+" commands of a pipeline; the duration is their total)")
	}
	return out
}
