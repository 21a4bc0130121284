// Package audit logs administrative changes: who made each change, from where, and what it was. All entry points
// use this package, so that audit lines have a single format.
package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/logqueue"
	"github.com/stint-dev/stint/server/resp"
)

// Line describes one change.
type Line struct {
	User, Client string // empty if the change was not requested by a client
	Via          string // the entry point: resp, multi, script, admin-ui, Apply, or the trigger of a reload
	Action       string
	Result       string // "ok" or an error code; see SetResult
	Repeat       bool   // no effect: a GRANT with a duplicate ID, or a GAP ACCEPT without a matching gap
	Revision     uint64 // the configuration revision that the change created, if any

	Decision bool // a sidecar awaits the reply, so log without blocking; a stalled log may drop the line
}

// Write logs l and normally waits until the line is written. For the exceptions, see Line.Decision and
// logqueue.Handler.Audit. It does nothing if log is nil. Because it may block, call it only on the goroutine of the
// client that made the change.
func Write(log *slog.Logger, l Line) { logLine(log, l, (*logqueue.Handler).Audit) }

// Post is like Write, but never blocks, so it is safe on a goroutine that other clients depend on. The caller must
// apply backpressure: see Congested.
func Post(log *slog.Logger, l Line) { logLine(log, l, (*logqueue.Handler).Keep) }

// Congested reports whether the log is stalled and its queue of audit lines is full.
func Congested(log *slog.Logger) bool { return logqueue.Of(log).Congested() }

// logLine logs l regardless of the log level. Otherwise a client could hide its changes by raising the level with
// CONFIG SET.
func logLine(log *slog.Logger, l Line, enqueue func(*logqueue.Handler, slog.Record)) {
	if log == nil {
		return
	}
	queue := logqueue.Of(log)
	if queue == nil || l.Decision {
		_ = log.Handler().Handle(context.Background(), l.slogRecord()) // there is nowhere to report a logging error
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

// May reports whether cmd may need an audit line, because it can make an administrative change.
func May(cmd *command.Command) bool { return cmd.Traits.Audit == command.Audited }

// Log is the audit log of a server, for callers outside a transaction. The zero value logs nothing.
type Log struct {
	log     *slog.Logger
	state   *engine.Keyspace
	audited []bool // indexed by command index
	polls   *rebalancePollFilter
}

// NewLog returns an audit log for the commands in t. state is used to look up policies.
func NewLog(log *slog.Logger, t *command.Table, state *engine.Keyspace) Log {
	l := Log{log, state, make([]bool, len(t.All)), new(rebalancePollFilter)}
	for i, c := range t.All {
		l.audited[i] = May(c)
	}
	return l
}

// DroppedLines returns how many lines of any kind the server's log has lost.
func (l *Log) DroppedLines() int64 { return logqueue.Of(l.log).Dropped() }

// May is like the package-level May, but takes a command index.
func (l *Log) May(cmd int32) bool { return int(cmd) < len(l.audited) && l.audited[cmd] }

// Action is like the package-level Action, but uses this node's current policies.
func (l *Log) Action(cmd *command.Command, args [][]byte) string {
	var tx engine.Tx
	l.state.BeginInto(&tx, 0)
	defer tx.End()
	return Action(cmd, args, &tx)
}

// Write logs line, with its result taken from reply. It skips lines without an action, and repeated polls of a
// rebalance.
func (l *Log) Write(line Line, reply []byte) {
	if line.Action == "" {
		return
	}
	line.SetResult(reply)
	if l.polls == nil || !l.polls.isRepeatedPoll(line, reply) {
		Write(l.log, line)
	}
}

// Action returns the audit text for a call of cmd, or "" if the call is not logged. May(cmd) must be true. For DEL
// and UNLINK, only keys under a policy or rule are logged, because libraries delete their own keys all the time. tx
// is used to look up policies.
func Action(cmd *command.Command, args [][]byte, tx *engine.Tx) string {
	if !Covers(cmd, args, tx) {
		return ""
	}
	if !isDelete(cmd) {
		return formatRedactedCommand(cmd, args)
	}
	resets := args[:1:1]
	for _, key := range args[1:] {
		if isCounterKey(key, tx) {
			resets = append(resets, key)
		}
	}
	return formatRedactedCommand(cmd, resets)
}

// Covers reports whether Action would return a text.
func Covers(cmd *command.Command, args [][]byte, tx *engine.Tx) bool {
	if when := cmd.Traits.AuditIf; when != nil && !when(args) {
		return false
	}
	return !isDelete(cmd) || slices.ContainsFunc(args[1:], func(key []byte) bool { return isCounterKey(key, tx) })
}

func isDelete(cmd *command.Command) bool {
	return cmd.FullName() == "del" || cmd.FullName() == "unlink"
}

// isCounterKey reports whether key is under a policy or a rule.
func isCounterKey(key []byte, tx *engine.Tx) bool {
	name, _, ok := bytes.Cut(key, []byte(":"))
	return ok && (policy.IsRule(name) || tx.Policy(name) != nil)
}

// Limits at which a logged command is truncated.
const (
	maxArgs     = 32
	maxArgBytes = 256
)

// formatRedactedCommand returns a command as one would type it, without passwords.
func formatRedactedCommand(cmd *command.Command, args [][]byte) string {
	parts := strings.Split(strings.ToUpper(cmd.FullName()), "|")
	for i := len(parts); i < len(args); i++ {
		word := string(args[i][:min(len(args[i]), maxArgBytes)])
		switch {
		case i == maxArgs:
			return strings.Join(parts, " ") + " (and " + strconv.Itoa(len(args)-i) + " more)"
		case cmd.Traits.AuditsHash:
			word = fmt.Sprintf("sha256:%x", sha256.Sum256(args[i]))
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

// SetResult sets l.Result from a reply: "ok", or the error code. The error message is omitted because it may quote
// a secret. With the code INDETERMINATE, the change may have been applied.
func (l *Line) SetResult(reply []byte) {
	line, failed := resp.ErrorOf(reply)
	if !failed {
		countsOnce := strings.HasPrefix(l.Action, "GRANT ") || strings.HasPrefix(l.Action, "GAP ACCEPT ")
		l.Result, l.Repeat = "ok", countsOnce && bytes.HasPrefix(reply, []byte(":0\r\n"))
		return
	}
	l.Result, _, _ = strings.Cut(string(line), " ")
}
