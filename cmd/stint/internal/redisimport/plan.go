package redisimport

import "github.com/stint-dev/stint/server/resp"

// sameExpiry is by how many ms two measurements of one expiry may differ, each with its round trips.
const sameExpiry = 250

// held is what stint has under a key.
type held struct {
	expiry int64      // or never, or absent
	kind   *kind      // nil: a native limit
	reply  resp.Reply // of kind.read
}

// change is a key to be written if stint still holds what it held.
type change struct {
	*entry
	held   *held
	expiry int64
	would  outcome
}

// plan returns the changes for the keys that have no outcome yet, and gives the others theirs.
func (w *writer) plan(b *batch, l *ledger) ([]change, error) {
	var entries []*entry
	for _, e := range b.entries {
		if e.outcome == pending && w.source.hasCell && e.likeCell() {
			if takes, err := w.takesCell(); err != nil {
				return nil, err
			} else if !takes {
				e.outcome = unadopted
			}
		}
		if e.outcome == pending {
			entries = append(entries, e)
		}
	}
	if len(entries) == 0 {
		return nil, nil
	}
	clock, err := readClock(w.c)
	if err != nil {
		return nil, err
	}
	all, err := w.inspect(b.db, entries)
	if err != nil {
		return nil, err
	}
	var changes []change
	for i, e := range entries {
		c := change{e, &all[i], clock.expiry(e), copied}
		if c.held.expiry != absent {
			c.would = c.judge(b.db, l)
		}
		switch {
		case c.would == copied && c.expiry != never && c.expiry < clock.ms:
			e.outcome = expired
		case c.would == copied || c.would == refreshed:
			changes = append(changes, c)
		case c.would == unchanged && e.sent != pending:
			e.outcome = e.sent
		default:
			e.outcome = c.would
		}
	}
	return changes, nil
}

// judge decides on a key that stint has.
func (c *change) judge(db int, l *ledger) outcome {
	if c.held.kind == nil {
		return native
	}
	v := valueOf(c.held.kind, c.held.reply)
	imported := l.has(v.digest(db, c.key), c.held.expiry)
	same := v.equal(c.value) && max(c.expiry-c.held.expiry, c.held.expiry-c.expiry) <= sameExpiry
	switch {
	case same && (imported || c.sent != pending): // otherwise both servers have counted, and stint lacks the source's share
		return unchanged
	case imported:
		return refreshed
	}
	return counted
}

// inspect returns what stint holds. It needs no transaction, because replace.lua compares again.
func (w *writer) inspect(db int, entries []*entry) ([]held, error) {
	all, keys := make([]held, len(entries)), make([]string, len(entries))
	for i, e := range entries {
		all[i], keys[i] = held{expiry: absent, kind: e.kind}, e.key
	}
	w.c.queue("SELECT", decimal(db))
	w.c.queueWith(keys, "EXISTS")
	if replies, err := w.c.all(); err != nil || replies[1].Text == "0" {
		return all, err
	}
	for _, e := range entries {
		w.c.queue("PEXPIRETIME", e.key)
		w.c.queueWith(e.kind.args, e.kind.read, e.key)
	}
	replies, err := w.c.flush()
	if err != nil {
		return nil, err
	}
	var others []int // of another type than at the source
	for i := range all {
		expiry, content := replies[2*i], replies[2*i+1]
		switch {
		case expiry.Kind == '-':
			return nil, w.c.refusal(expiry)
		case code(content) == "WRONGTYPE":
			others = append(others, i)
		case content.Kind == '-':
			return nil, w.c.refusal(content)
		case content.Kind != '$' && len(content.Items) == 0:
			continue
		}
		all[i].expiry, all[i].reply = number(expiry.Text), content
	}
	return all, w.inspectOthers(all, keys, others)
}

// inspectOthers finds the type of keys, and reads those that are no native limits.
func (w *writer) inspectOthers(all []held, keys []string, others []int) error {
	for _, i := range others {
		w.c.queue("TYPE", keys[i])
	}
	types, err := w.c.all()
	if err != nil {
		return err
	}
	var values []int
	for at, i := range others {
		all[i].kind = kinds[types[at].Text]
		if all[i].kind != nil {
			w.c.queueWith(all[i].kind.args, all[i].kind.read, keys[i])
			values = append(values, i)
		} else if types[at].Text == "none" {
			all[i].expiry = absent
		}
	}
	contents, err := w.c.flush() // after an error the key has changed again, matches no fingerprint, and is kept
	for at, content := range contents {
		all[values[at]].reply = content
	}
	return err
}
