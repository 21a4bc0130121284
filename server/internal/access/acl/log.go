package acl

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Context says where a command was denied.
type Context string

// The contexts, as shown by ACL LOG.
const (
	TopLevel Context = "toplevel"
	InMulti  Context = "multi"
	InScript Context = "lua"
)

// Client identifies the client that was denied. For a denial within a script, only Addr and User are set.
type Client struct {
	ID               uint64
	Addr, Name, User string
}

// Log keeps the most recent denials for ACL LOG, and counts denials by reason. It also writes warnings to the
// server log, because many callers fail open on any error, which would silently disable their limits.
type Log struct {
	log *slog.Logger

	mu      sync.Mutex
	entries []logEntry // the latest first
	nextID  int64
	counts  [numReasons]int64
	warned  [numReasons]time.Time
}

type logEntry struct {
	Denial
	context       Context
	client        Client
	id, count     int64
	created, last time.Time
}

const (
	maxEntries    = 128
	mergeWindow   = time.Minute // identical denials within this time are merged into one entry
	mergeLookback = 10          // number of recent entries searched for a merge
	warnInterval  = time.Minute // minimum time between warnings for one reason
)

// Denied records in the ACL log that u was denied access.
func (u *User) Denied(d *Denial, in Context, by Client) {
	if d.Reason == NoKey && by.Name == command.OperatorName {
		d = &Denial{Reason: NoKey, Object: "(redacted)", User: d.User}
	}
	u.users.Log.recordAndWarn(d, in, by, true)
}

// recordAndWarn records a denial and logs a rate-limited warning. The user name is logged only if known is true,
// because an unknown name may be a password.
func (l *Log) recordAndWarn(d *Denial, in Context, by Client, known bool) {
	count, warn := l.record(logEntry{Denial: *d, context: in, client: by, last: time.Now()})
	if !warn || l.log == nil {
		return
	}
	attrs := []any{"reason", d.Reason.String(), "client", by.Addr, "count", count}
	if known {
		attrs = append(attrs, "user", d.User)
	}
	if d.Reason == NoCommand {
		attrs = append(attrs, "command", d.Object)
	}
	l.log.Warn("a client was denied access, so its limits are not enforced if it fails open: ACL LOG has the details", attrs...)
}

func (l *Log) record(e logEntry) (count int64, warn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.IndexFunc(l.entries[:min(len(l.entries), mergeLookback)], func(old logEntry) bool {
		return old.Denial == e.Denial && old.context == e.context && e.last.Sub(old.last) < mergeWindow
	})
	if at >= 0 {
		e.id, e.count, e.created = l.entries[at].id, l.entries[at].count, l.entries[at].created
		l.entries = slices.Delete(l.entries, at, at+1)
	} else {
		e.id, e.created = l.nextID, e.last
		l.nextID++
	}
	e.count++
	l.entries = slices.Insert(l.entries[:min(len(l.entries), maxEntries-1)], 0, e)
	if e.Reason == NoCommand && e.Object == "client|setinfo" {
		return 0, false // neither count nor warn: client libraries send CLIENT SETINFO on every connection and ignore errors
	}
	l.counts[e.Reason]++
	warn = e.last.Sub(l.warned[e.Reason]) >= warnInterval
	if warn {
		l.warned[e.Reason] = e.last
	}
	return l.counts[e.Reason], warn
}

// Count returns the number of denials for a reason since startup or the last ResetCounts.
func (l *Log) Count(reason Reason) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[reason]
}

// ResetCounts zeroes the denial counters, for CONFIG RESETSTAT.
func (l *Log) ResetCounts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.counts[:])
}

// DropMentions removes the denials of keys that contain text.
func (l *Log) DropMentions(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = slices.DeleteFunc(l.entries, func(e logEntry) bool { return e.Reason == NoKey && strings.Contains(e.Object, text) })
}

func (l *Log) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// writeLatestEntries writes the n most recent entries as the reply to ACL LOG.
func (l *Log) writeLatestEntries(w *resp.Writer, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	latest := l.entries[:min(n, len(l.entries))]
	w.Array(len(latest))
	for _, e := range latest {
		w.Map(10)
		writeValues(w, "count", e.count, "reason", e.Reason.String(), "context", string(e.context), "object", e.Object, "username", e.User, "age-seconds")
		w.Double(float64(time.Since(e.last).Milliseconds()) / 1e3)
		writeValues(w,
			"client-info", fmt.Sprintf("id=%d addr=%s name=%s user=%s", e.client.ID, e.client.Addr, e.client.Name, e.client.User),
			"entry-id", e.id, "timestamp-created", e.created.UnixMilli(), "timestamp-last-updated", e.last.UnixMilli(),
		)
	}
}

func writeValues(w *resp.Writer, all ...any) {
	for _, v := range all {
		w.Value(v)
	}
}
