package redisimport

import (
	"cmp"
	"context"
	"crypto/sha1"
	_ "embed"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/resp"
)

var (
	//go:embed replace.lua
	replaceScript string
	replaceSHA    = sha1Hex(replaceScript)
)

func sha1Hex(text string) string {
	sum := sha1.Sum([]byte(text))
	return hex.EncodeToString(sum[:])
}

// maxScriptElements limits the number of elements in a value that replace.lua writes, to keep the script well
// within its time limit. Larger values are written with WATCH, which costs round trips and a commit for each key.
const maxScriptElements = 2000

// targetWriter writes batches to stint over its own connection.
type targetWriter struct {
	*importer
	c            *conn
	scriptLoaded bool // replaceScript has been loaded on this connection

	chunk       fingerprintChunk
	unconfirmed map[*entry]uint64 // the confirmations that keys of the current batch lack
}

func (w *targetWriter) disconnect() {
	if w.c != nil {
		w.c.close()
		w.c, w.scriptLoaded = nil, false
	}
}

// withReconnect calls f with the writer's connection. After a transient error, it retries f on a new connection.
func (w *targetWriter) withReconnect(ctx context.Context, f func(*conn) error) error {
	return retryTransient(ctx, func() error {
		if w.c == nil {
			nc, err := w.DialTarget()
			if err != nil {
				return transientError{err}
			}
			w.c = newConn("stint", nc, w.Timeout)
		}
		err := f(w.c)
		if err != nil {
			w.disconnect()
		}
		if refusal := (Refusal{}); errors.As(err, &refusal) && strings.HasPrefix(refusal.Reply, "OOM") {
			return ErrFull
		}
		return err
	})
}

// writeBatch writes a batch to stint, and records the outcome of each key in the report.
func (w *targetWriter) writeBatch(ctx context.Context, b *batch, imported *fingerprintSet) error {
	defer w.results.recordBatch(b)
	if w.inPlace {
		for _, e := range b.entries {
			e.outcome = unchanged
		}
		return nil
	}
	w.unconfirmed = make(map[*entry]uint64, len(b.entries))
	err := w.withReconnect(ctx, func(*conn) error {
		changes, err := w.planChanges(b, imported)
		if err != nil || len(changes) == 0 {
			return err
		}
		if w.DryRun {
			for _, c := range changes {
				c.outcome = c.planned
			}
			return nil
		}
		return w.applyChanges(b.db, changes)
	})
	if err != nil || w.DryRun {
		return err
	}
	return w.confirmKeys(ctx, b)
}

// confirmKeys stores the confirmations of the keys of a batch that stint now holds as the source does. That includes
// unchanged keys, which an import may have written without confirming them.
func (w *targetWriter) confirmKeys(ctx context.Context, b *batch) error {
	var confirmations []uint64
	for _, e := range b.entries {
		if fp, needed := w.unconfirmed[e]; needed && e.outcome.isImported() {
			confirmations = append(confirmations, fp)
		}
	}
	if len(confirmations) == 0 {
		return nil
	}
	return w.withReconnect(ctx, func(c *conn) error { return w.chunk.add(c, confirmations) })
}

// applyChanges writes each key atomically, so that no failure leaves a partial value.
func (w *targetWriter) applyChanges(db int, changes []change) error {
	if err := w.target.checkFreeMemory(w.c); err != nil {
		return err
	}
	plain := func(c change) bool { return c.planned == copied && c.kind == stringKind }
	if !w.scriptLoaded && slices.ContainsFunc(changes, func(c change) bool { return !plain(c) }) {
		if _, err := w.c.do("SCRIPT", "LOAD", replaceScript); err != nil {
			return err
		}
		w.scriptLoaded = true
	}
	fingerprints := make([]uint64, len(changes))
	for i, c := range changes {
		fingerprints[i] = fingerprint(c.sourceDigest, c.expiry)
	}
	if err := w.chunk.add(w.c, fingerprints); err != nil {
		return err
	}
	if _, err := w.c.do("SELECT", formatInt(db)); err != nil { // not pipelined: if SELECT failed, the keys would go to database 0
		return err
	}
	var small []change
	for _, c := range changes {
		c.sent = c.planned
		if max(len(c.elements), len(c.current.reply.Items)) <= maxScriptElements {
			small = append(small, c)
		} else if err := w.replaceLargeValue(c); err != nil {
			return err
		}
	}
	for _, c := range small {
		switch {
		case !plain(c):
			w.c.QueueWithTail(c.elements, "EVALSHA", replaceSHA, "1", c.key, formatInt(c.current.expiry), c.current.checksum(), formatInt(c.expiry), c.kind.write)
		case c.expiry == never:
			w.c.Queue("SET", c.key, c.elements[0], "NX")
		default:
			w.c.Queue("SET", c.key, c.elements[0], "NX", "PXAT", formatInt(c.expiry))
		}
	}
	replies, err := w.c.flush()
	for i, r := range replies {
		err = cmp.Or(small[i].recordOutcome(r), err)
	}
	return err
}

// replaceLargeValue does what replace.lua does, in a transaction.
func (w *targetWriter) replaceLargeValue(c change) error {
	w.c.Queue("WATCH", c.key)
	w.c.Queue("PEXPIRETIME", c.key)
	if c.current.expiry != absent {
		w.c.QueueWithTail(c.current.kind.args, c.current.kind.read, c.key)
	}
	replies, err := w.c.flush()
	if err != nil {
		return err
	}
	if replies[0].Kind == '-' {
		return w.c.replyError(replies[0])
	}
	if expiry := parseIntOrZero(replies[1].Text); expiry != absent && (expiry != c.current.expiry || !slices.Equal(replyStrings(replies[2]), replyStrings(c.current.reply))) {
		c.outcome = changedInTarget
		_, err := w.c.do("UNWATCH")
		return err
	}
	if _, err := w.c.do("MULTI"); err != nil { // not pipelined: if MULTI failed, the commands would run one by one
		return err
	}
	w.c.Queue("DEL", c.key)
	w.c.QueueWithTail(c.elements, c.kind.write, c.key)
	if c.expiry != never {
		w.c.Queue("PEXPIREAT", c.key, formatInt(c.expiry))
	}
	w.c.Queue("EXEC")
	if replies, err = w.c.flush(); err != nil {
		return err
	}
	exec := replies[len(replies)-1]
	for _, r := range slices.Concat(replies, exec.Items) {
		if r.Kind == '-' {
			return c.recordOutcome(r)
		}
	}
	return c.recordOutcome(exec)
}

// recordOutcome sets the key's outcome from the reply to its write.
func (c change) recordOutcome(r resp.Reply) error {
	switch {
	case errorCode(r) == "OOM":
		return ErrFull
	case r.Kind == '-':
		c.outcome, c.failure = failed, r.Text
	case r.Kind == '_' || r.Text == "0":
		c.outcome = changedInTarget
	default:
		c.outcome = c.planned
	}
	return nil
}

// checksum returns the checksum that replace.lua computes for the same value.
func (h *targetValue) checksum() string {
	if h.expiry == absent {
		return ""
	}
	return sha1Hex(h.kind.name + "\x00" + strings.Join(replyStrings(h.reply), "\x00"))
}
