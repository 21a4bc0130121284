// Package audit logs administrative changes: who has made them, from where, and what they were. Every route uses it,
// so the lines have one form.
package audit

import (
	"bytes"
	"context"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/logqueue"
	"github.com/stint-dev/stint/server/internal/traits"
)

// Line describes one change.
type Line struct {
	User, Client string // empty if no client has asked for it
	Via          string // the route: resp, multi, script, admin-ui, or the cause of a reload
	Action       string
	Result       string // see SetResult
	Repeat       bool   // a grant with this ID was made before, or there was no such gap to accept
	Revision     uint64 // of the configuration, if the change has made one

	Decision bool // a sidecar waits for the reply, so the line is an ordinary one, which a stalled log may drop
}

// Write logs a line, unless log is nil, and waits until it is written: see logqueue.Handler.Audit. Only the goroutine of
// the client that has made the change may call it.
func Write(log *slog.Logger, l Line) { write(log, l, (*logqueue.Handler).Audit) }

// Post is Write for a goroutine that others depend on. It never waits, so its caller bounds the lines: see Congested.
func Post(log *slog.Logger, l Line) { write(log, l, (*logqueue.Handler).Keep) }

// Congested reports whether a stalled log has no room for the lines of more changes.
func Congested(log *slog.Logger) bool { return logqueue.Of(log).Congested() }

// write ignores the log level, which a client can raise with CONFIG SET.
func write(log *slog.Logger, l Line, enqueue func(*logqueue.Handler, slog.Record)) {
	if log == nil {
		return
	}
	queue := logqueue.Of(log)
	if queue == nil || l.Decision {
		_ = log.Handler().Handle(context.Background(), l.slogRecord()) // as with any log line, there is nobody to tell
		return
	}
	enqueue(queue, l.slogRecord())
}

func (l Line) slogRecord() slog.Record {
	r := slog.NewRecord(time.Now(), slog.LevelInfo, "audit", 0)
	if l.User != "" {
		r.AddAttrs(slog.String("user", l.User), slog.String("client", l.Client))
	}
	r.AddAttrs(slog.String("via", l.Via), slog.String("action", l.Action), slog.String("result", l.Result))
	if l.Repeat {
		r.AddAttrs(slog.Bool("repeat", true))
	}
	if l.Revision > 0 {
		r.AddAttrs(slog.Uint64("revision", l.Revision))
	}
	return r
}

// May reports whether a command can be an administrative change.
func May(cmd *command.Command) bool { return cmd.Traits.Audit == traits.Audited }

// Log is the audit log of a server, for callers outside a transaction. The zero value logs nothing.
type Log struct {
	log     *slog.Logger
	state   *engine.Keyspace
	audited []bool // by the index of a command
	polls   *rebalancePollFilter
}

// NewLog returns the log for the commands of a table. state has the policies.
func NewLog(log *slog.Logger, t *command.Table, state *engine.Keyspace) Log {
	l := Log{log, state, make([]bool, len(t.All)), new(rebalancePollFilter)}
	for i, c := range t.All {
		l.audited[i] = May(c)
	}
	return l
}

// DroppedLines counts the lines that the server's log has lost, audit lines or not.
func (l *Log) DroppedLines() int64 { return logqueue.Of(l.log).Dropped() }

// May is the function May, by the index of a command.
func (l *Log) May(cmd int32) bool { return int(cmd) < len(l.audited) && l.audited[cmd] }

// Action is the function Action, by the policies that this node knows.
func (l *Log) Action(cmd *command.Command, args [][]byte) string {
	var tx engine.Tx
	l.state.BeginInto(&tx, 0)
	defer tx.End()
	return Action(cmd, args, &tx)
}

// Write logs a line with the result of a reply, unless it has no action.
func (l *Log) Write(line Line, reply []byte) {
	if line.Action == "" {
		return
	}
	line.SetResult(reply)
	if l.polls == nil || !l.polls.isRepeatedPoll(line, reply) {
		Write(l.log, line)
	}
}

// Action returns what the line says of a call for which May is true, or "" if it gets no line. Libraries delete their
// own keys all the time, so of DEL only the keys under a policy or a rule count. tx knows the policies.
func Action(cmd *command.Command, args [][]byte, tx *engine.Tx) string {
	name := cmd.FullName()
	if when := cmd.Traits.AuditIf; when != nil && !when(args) {
		return ""
	}
	if name != "del" && name != "unlink" {
		return formatRedactedCommand(cmd, args)
	}
	resets := args[:1:1]
	for _, key := range args[1:] {
		if name, _, ok := bytes.Cut(key, []byte(":")); ok && (policy.IsRule(name) || tx.Policy(name) != nil) {
			resets = append(resets, key)
		}
	}
	if len(resets) == 1 {
		return ""
	}
	return formatRedactedCommand(cmd, resets)
}

// Bounds of an action.
const (
	maxArgs     = 32
	maxArgBytes = 256 // bytes
)

// formatRedactedCommand returns a command as one would type it, without passwords.
func formatRedactedCommand(cmd *command.Command, args [][]byte) string {
	parts := strings.Split(strings.ToUpper(cmd.FullName()), "|")
	for i := len(parts); i < len(args); i++ {
		word := string(args[i][:min(len(args[i]), maxArgBytes)])
		switch {
		case i == maxArgs:
			return strings.Join(parts, " ") + " (and " + strconv.Itoa(len(args)-i) + " more)"
		case cmd.Secret != nil && cmd.Secret(args, i):
			word = "(redacted)"
		case len(args[i]) > maxArgBytes:
			word = strconv.Quote(word) + "..."
		case word == "" || strings.ContainsFunc(word, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }):
			word = strconv.Quote(word)
		}
		parts = append(parts, word)
	}
	return strings.Join(parts, " ")
}

// SetResult records the reply to the line's action: ok, or the first word of an error. The rest of that may quote a
// secret. After INDETERMINATE the change may have been applied.
func (l *Line) SetResult(reply []byte) {
	if !bytes.HasPrefix(reply, []byte("-")) {
		countsOnce := strings.HasPrefix(l.Action, "GRANT ") || strings.HasPrefix(l.Action, "GAP ACCEPT ")
		l.Result, l.Repeat = "ok", countsOnce && bytes.HasPrefix(reply, []byte(":0\r\n"))
		return
	}
	line, _, _ := bytes.Cut(reply, []byte("\r"))
	word, _, _ := bytes.Cut(line, []byte(" "))
	l.Result = string(word[1:])
}
