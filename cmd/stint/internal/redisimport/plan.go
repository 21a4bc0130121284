package redisimport

import "github.com/stint-dev/stint/server/resp"

// expiryToleranceMs is how far two measurements of the same expiry may differ because of network round trips.
const expiryToleranceMs = 250

// aboutToExpireMs is the TTL below which a key that stint has held and now lacks counts as expired, not as deleted.
const aboutToExpireMs = 1000

// targetValue is the value that stint currently has under a key.
type targetValue struct {
	expiry int64      // unix ms, or the constant "never" (no TTL) or "absent" (no key)
	kind   *kind      // nil if the key holds one of stint's native limits
	reply  resp.Reply // the reply to the kind.read command
}

// change is a planned compare-and-set. The write is skipped if stint has stored a different value under the key
// since change.current was read.
type change struct {
	*entry
	current *targetValue
	expiry  int64
	planned outcome

	sourceDigest uint64
}

// planChanges returns the writes needed for the pending keys of a batch, and sets the outcome of the keys that need
// no write.
func (w *targetWriter) planChanges(b *batch, imported *fingerprintSet) ([]change, error) {
	var entries []*entry
	for _, e := range b.entries {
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
	all, err := w.readCurrentValues(b.db, entries)
	if err != nil {
		return nil, err
	}
	var changes []change
	for i, e := range entries {
		c := change{entry: e, current: &all[i], expiry: clock.expiryMs(e), sourceDigest: e.digest(b.db, e.key)}
		confirmed := imported.confirms(c.sourceDigest, c.expiry)
		if c.current.expiry == absent {
			c.planned = c.classifyMissingKey(confirmed, clock)
		} else {
			c.planned = c.classifyExistingKey(b.db, imported)
		}
		if !confirmed {
			w.unconfirmed[e] = confirmation(c.sourceDigest, c.expiry)
		}
		switch {
		case c.planned == copied || c.planned == refreshed:
			changes = append(changes, c)
		case c.planned == unchanged && e.sent != pending:
			e.outcome = e.sent
		default:
			e.outcome = c.planned
		}
	}
	return changes, nil
}

// classifyMissingKey returns the outcome for a key that stint lacks. confirmed says that stint has held the value that
// the source has now.
func (c *change) classifyMissingKey(confirmed bool, clock targetClock) outcome {
	expiresWithin := func(ms int64) bool { return c.expiry != never && c.expiry < clock.ms+ms }
	switch {
	case expiresWithin(0), confirmed && expiresWithin(aboutToExpireMs):
		return expired
	case confirmed:
		return deletedInTarget
	}
	return copied
}

// classifyExistingKey returns the outcome for a key that already exists in stint.
func (c *change) classifyExistingKey(db int, fingerprints *fingerprintSet) outcome {
	if c.current.kind == nil {
		return nativeLimit
	}
	v := decodeValue(c.current.kind, c.current.reply)
	imported := fingerprints.has(v.digest(db, c.key), c.current.expiry)
	same := v.equal(c.value) && max(c.expiry-c.current.expiry, c.current.expiry-c.expiry) <= expiryToleranceMs
	switch {
	case same && (imported || c.sent != pending): // equality is not enough: both servers may have counted separately to the same value
		return unchanged
	case imported:
		return refreshed
	}
	return changedInTarget
}

// readCurrentValues returns stint's current value for each entry. It needs no transaction, because replace.lua
// compares the value again before writing.
func (w *targetWriter) readCurrentValues(db int, entries []*entry) ([]targetValue, error) {
	all, keys := make([]targetValue, len(entries)), make([]string, len(entries))
	for i, e := range entries {
		all[i], keys[i] = targetValue{expiry: absent, kind: e.kind}, e.key
	}
	w.c.Queue("SELECT", formatInt(db))
	w.c.QueueWithTail(keys, "EXISTS")
	if replies, err := w.c.flushAndCheck(); err != nil || replies[1].Text == "0" {
		return all, err
	}
	for _, e := range entries {
		w.c.Queue("PEXPIRETIME", e.key)
		w.c.QueueWithTail(e.kind.args, e.kind.read, e.key)
	}
	replies, err := w.c.flush()
	if err != nil {
		return nil, err
	}
	var others []int // indexes of the keys whose type in stint differs from the source's
	for i := range all {
		expiry, content := replies[2*i], replies[2*i+1]
		switch {
		case expiry.Kind == '-':
			return nil, w.c.replyError(expiry)
		case errorCode(content) == "WRONGTYPE":
			others = append(others, i)
		case content.Kind == '-':
			return nil, w.c.replyError(content)
		case content.Kind != '$' && len(content.Items) == 0:
			continue
		}
		all[i].expiry, all[i].reply = parseIntOrZero(expiry.Text), content
	}
	return all, w.readValuesOfOtherTypes(all, keys, others)
}

// readValuesOfOtherTypes fills in all[i] for each index i in others. These keys have a different type in stint than
// in the source, so it asks for the type first. Native limits are not read.
func (w *targetWriter) readValuesOfOtherTypes(all []targetValue, keys []string, others []int) error {
	for _, i := range others {
		w.c.Queue("TYPE", keys[i])
	}
	types, err := w.c.flushAndCheck()
	if err != nil {
		return err
	}
	var values []int
	for at, i := range others {
		all[i].kind = kinds[types[at].Text]
		if all[i].kind != nil {
			w.c.QueueWithTail(all[i].kind.args, all[i].kind.read, keys[i])
			values = append(values, i)
		} else if types[at].Text == "none" {
			all[i].expiry = absent
		}
	}
	contents, err := w.c.flush() // an error reply means that the key changed again; it then matches no fingerprint and is kept
	for at, content := range contents {
		all[values[at]].reply = content
	}
	return err
}
