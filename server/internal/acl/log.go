package acl

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Context says where a command was denied.
type Context string

// The contexts, in the words of ACL LOG.
const (
	TopLevel Context = "toplevel"
	InMulti  Context = "multi"
	InScript Context = "lua"
)

// Client describes who was denied. A script knows only the address and the user.
type Client struct {
	ID               uint64
	Addr, Name, User string
}

// Log has the latest denials, for ACL LOG, and counts all. It also warns in the server's log, because many callers fail
// open on any error, and their limits would end unnoticed.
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
	mergeWindow   = time.Minute // equal denials within this time are one entry
	mergeLookback = 10          // of the latest entries
	warnInterval  = time.Minute // for each reason
)

// Denied records a denial of the user.
func (u *User) Denied(d *Denial, in Context, by Client) { u.users.Log.recordAndWarn(d, in, by, true) }

// recordAndWarn records a denial. The name of a user that is not known stays out of the server's log: it may be a password.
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
	l.log.Warn("a client was denied access, and if it fails open it limits nothing: ACL LOG has the details", attrs...)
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
		return 0, false // libraries send it on every connection, and ignore the error
	}
	l.counts[e.Reason]++
	warn = e.last.Sub(l.warned[e.Reason]) >= warnInterval
	if warn {
		l.warned[e.Reason] = e.last
	}
	return l.counts[e.Reason], warn
}

// Count returns the denials for a reason since the start or ResetCounts.
func (l *Log) Count(reason Reason) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[reason]
}

// ResetCounts is for CONFIG RESETSTAT.
func (l *Log) ResetCounts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.counts[:])
}

func (l *Log) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// writeLatestEntries replies the latest n entries.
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
