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

// scriptWords is the largest value for replace.lua, well within the time limit of scripts. Larger ones take WATCH, which
// costs round trips and a commit for each key.
const scriptWords = 2000

// writer has one connection to stint.
type writer struct {
	*importer
	c      *conn
	loaded bool // replaceScript, on this connection

	chunk      chunk
	adoptsCell *bool // nil until it matters
}

func (w *writer) disconnect() {
	if w.c != nil {
		w.c.close()
		w.c, w.loaded = nil, false
	}
}

// connected runs f, and again on a new connection after a transient error.
func (w *writer) connected(ctx context.Context, f func(*conn) error) error {
	return persevere(ctx, func() error {
		if w.c == nil {
			nc, err := w.DialTarget()
			if err != nil {
				return transient{err}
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

// write brings a batch into stint, and tallies what became of its keys.
func (w *writer) write(ctx context.Context, b *batch, l *ledger) error {
	defer w.tally.add(b)
	if w.inPlace {
		for _, e := range b.entries {
			e.outcome = unchanged
		}
		return nil
	}
	return w.connected(ctx, func(*conn) error {
		changes, err := w.plan(b, l)
		if err != nil || len(changes) == 0 {
			return err
		}
		if w.DryRun {
			for _, c := range changes {
				c.outcome = c.would
			}
			return nil
		}
		return w.apply(b.db, changes)
	})
}

// apply writes each key atomically, so that it is whole or absent whatever fails.
func (w *writer) apply(db int, changes []change) error {
	if err := w.target.checkRoom(w.c); err != nil {
		return err
	}
	plain := func(c change) bool { return c.would == copied && c.kind == stringKind }
	if !w.loaded && slices.ContainsFunc(changes, func(c change) bool { return !plain(c) }) {
		if _, err := w.c.do("SCRIPT", "LOAD", replaceScript); err != nil {
			return err
		}
		w.loaded = true
	}
	marks := make([]uint64, len(changes))
	for i, c := range changes {
		marks[i] = fingerprint(c.digest(db, c.key), c.expiry)
	}
	if err := w.chunk.add(w.c, marks); err != nil {
		return err
	}
	if _, err := w.c.do("SELECT", decimal(db)); err != nil { // by itself: if it failed, the keys would go to database 0
		return err
	}
	var small []change
	for _, c := range changes {
		c.sent = c.would
		if max(len(c.words), len(c.held.reply.Items)) <= scriptWords {
			small = append(small, c)
		} else if err := w.replaceLarge(c); err != nil {
			return err
		}
	}
	for _, c := range small {
		switch {
		case !plain(c):
			w.c.queueWith(c.words, "EVALSHA", replaceSHA, "1", c.key, decimal(c.held.expiry), c.held.checksum(), decimal(c.expiry), c.kind.write)
		case c.expiry == never:
			w.c.queue("SET", c.key, c.words[0], "NX")
		default:
			w.c.queue("SET", c.key, c.words[0], "NX", "PXAT", decimal(c.expiry))
		}
	}
	replies, err := w.c.flush()
	for i, r := range replies {
		err = cmp.Or(small[i].recordOutcome(r), err)
	}
	return err
}

// replaceLarge does what replace.lua does, in a transaction.
func (w *writer) replaceLarge(c change) error {
	w.c.queue("WATCH", c.key)
	w.c.queue("PEXPIRETIME", c.key)
	if c.held.expiry != absent {
		w.c.queueWith(c.held.kind.args, c.held.kind.read, c.key)
	}
	replies, err := w.c.flush()
	if err != nil {
		return err
	}
	if replies[0].Kind == '-' {
		return w.c.refusal(replies[0])
	}
	if expiry := number(replies[1].Text); expiry != absent && (expiry != c.held.expiry || !slices.Equal(texts(replies[2]), texts(c.held.reply))) {
		c.outcome = counted
		_, err := w.c.do("UNWATCH")
		return err
	}
	if _, err := w.c.do("MULTI"); err != nil { // by itself: if it failed, the commands would run one by one
		return err
	}
	w.c.queue("DEL", c.key)
	w.c.queueWith(c.words, c.kind.write, c.key)
	if c.expiry != never {
		w.c.queue("PEXPIREAT", c.key, decimal(c.expiry))
	}
	w.c.queue("EXEC")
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

// recordOutcome gives a key the outcome that the reply to its write tells.
func (c change) recordOutcome(r resp.Reply) error {
	switch {
	case code(r) == "OOM":
		return ErrFull
	case r.Kind == '-':
		c.outcome, c.failure = failed, r.Text
	case r.Kind == '_' || r.Text == "0":
		c.outcome = counted
	default:
		c.outcome = c.would
	}
	return nil
}

// checksum is that of replace.lua.
func (h *held) checksum() string {
	if h.expiry == absent {
		return ""
	}
	return sha1Hex(h.kind.name + "\x00" + strings.Join(texts(h.reply), "\x00"))
}
