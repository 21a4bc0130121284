package rules

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// Before format level 4, the key of an inline limit began with the limit itself, so every edit of the limit reset
// its counters. Sync moves those counters to their new keys once. Until then, each request moves the counter that
// it uses.

// migration holds the state of one call of Sync.
type migration struct {
	ruleSet
	ctx   context.Context
	to    store.Store
	state *engine.Keyspace

	unmigrated       []string        // the counter names to migrate, sorted
	isFirst          bool            // no rule has been migrated before
	found            map[string]bool // names for which old keys with the rule's current limit were found
	hasUnmatchedKeys bool            // some old keys of inline limits matched no rule
	moved            int
}

// runTransaction runs f on database 0 through Store.Update, with a timeout.
func (m *migration) runTransaction(f func(*engine.Tx) error) error {
	if err := m.ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(m.ctx, updateTimeout)
	defer cancel()
	var failure error // Update may run the callback again, and only the last result counts
	if err := m.to.Update(ctx, func(tx *engine.Tx) { tx.Select(0); failure = f(tx) }); err != nil {
		return err
	}
	return failure
}

// run moves the counters in two passes. The first moves the keys that contain a rule's current limit. The second
// moves the keys with other limits, which exist if the file was edited during the upgrade, or if Envoy requests
// carry their own limit.
func (m *migration) run() error {
	if len(m.unmigrated) == 0 {
		return nil
	}
	m.found = map[string]bool{}
	if err := m.scanAndMoveCounters(true); err != nil || !m.hasUnmatchedKeys {
		return err
	}
	return m.scanAndMoveCounters(false)
}

// Size limits that keep each transaction short, because it blocks all decisions on the leader.
const (
	keysPerStep   = 200
	writesPerStep = 20_000 // keys and log entries
)

// scanAndMoveCounters scans all keys, and moves the old counters in batches. If exact is set, it moves only keys
// that contain a rule's current limit.
func (m *migration) scanAndMoveCounters(exact bool) error {
	var moves [][][]byte // each element is an old key followed by its new keys
	for cursor, done := uint64(0), false; !done && m.ctx.Err() == nil; {
		cursor = m.state.Begin(0).Scan(cursor, keysPerStep, func(key []byte, _ string) {
			if to := m.targetKeys(key, exact); to != nil {
				moves = append(moves, append([][]byte{bytes.Clone(key)}, to...))
			}
		})
		for done = cursor == 0; len(moves) >= keysPerStep || (done && len(moves) > 0); {
			n, err := m.moveCounters(moves[:min(len(moves), keysPerStep)])
			if err != nil {
				return err
			}
			moves = moves[n:]
		}
	}
	return m.ctx.Err()
}

// moveCounters performs as many of the moves as fit in one transaction, and returns their number.
func (m *migration) moveCounters(moves [][][]byte) (n int, err error) {
	var tried, moved int
	err = m.runTransaction(func(tx *engine.Tx) error {
		tried, moved = 0, 0
		for writes := 0; tried < len(moves) && writes < writesPerStep; tried++ {
			written, err := tx.MoveCounter(moves[tried][0], moves[tried][1:]...)
			if err != nil && !errors.Is(err, engine.ErrKey) { // skip a key that is too long, because no request can use it
				return err
			}
			writes, moved = writes+written, moved+min(written, 1)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	m.moved += moved
	return tried, nil
}

// CutOldKey splits a key from before format level 4 into its inline limit and the rest. ok is false for any other key.
func CutOldKey(oldKey []byte) (spec, key []byte, ok bool) {
	algorithm, _, _ := bytes.Cut(oldKey, []byte(":"))
	if bytes.IndexByte(algorithm, '-') < 0 || policy.IsRule(algorithm) { // the key does not begin with an algorithm that rules can use
		return nil, nil, false
	}
	parts := bytes.SplitN(oldKey, []byte(":"), 4)
	if len(parts) < 4 {
		return nil, nil, false
	}
	spec = oldKey[:len(oldKey)-len(parts[3])-1]
	_, ok = parseInlinePolicy(spec)
	return spec, parts[3], ok
}

// targetKeys returns the new keys to which oldKey moves, or nil if oldKey is not to be migrated.
func (m *migration) targetKeys(oldKey []byte, exact bool) (to [][]byte) {
	spec, key, ok := CutOldKey(oldKey)
	if !ok {
		return nil
	}
	p, _ := parseInlinePolicy(spec)
	to = m.envoyTargetKeys(spec, key, exact)
	if to == nil {
		to = m.httpRuleTargetKeys(&p, spec, key, exact)
	}
	m.hasUnmatchedKeys = m.hasUnmatchedKeys || to == nil
	return to
}

func (m *migration) shouldMigrate(name string) bool {
	_, ok := slices.BinarySearch(m.unmigrated, name)
	return ok
}

func (m *migration) envoyTargetKeys(spec, key []byte, exact bool) [][]byte {
	domain, entries, whole := rulekey.ParseDescriptor[EnvoyEntry](key)
	if len(entries) == 0 || !bytes.HasPrefix(spec, []byte("fixed-window:")) || !m.envoy.Has(domain) || !m.shouldMigrate(string(rulekey.AppendDomain(nil, domain))) {
		return nil
	}
	var inFile []byte
	hashed := m.envoy.HashedEntriesOfSentLimit(domain, entries)
	if l := m.envoy.Find(domain, entries); l != nil {
		inFile = l.Policy
		if bytes.Equal(spec, inFile) {
			hashed = m.envoy.HashedEntries(l, entries)
		}
	}
	if whole && hashed != 0 {
		key = m.envoy.canonicalKey(domain, entries, hashed)
	}
	if exact && !bytes.Equal(spec, inFile) {
		return nil
	}
	to := [][]byte{rulekey.EnvoyCounter(domain, key, spec, inFile)}
	if plain := rulekey.EnvoyCounter(domain, key, spec, spec); !bytes.Equal(plain, to[0]) && (!whole || (m.isFirst && policy.IsInline(inFile))) {
		to = append(to, plain) // the period may have come from the file, in which case the new key omits it
	}
	return to
}

// httpRuleTargetKeys returns the new keys for an old key of an HTTP rule. If several rules match, it prefers those
// with the same period.
//
// An old key may contain a limit other than the rule's current one. Such a key is moved only in the first
// migration, and only if the rule has no keys with its current limit. In other cases it is left over from an
// earlier edit, or belongs to an application.
func (m *migration) httpRuleTargetKeys(p *policy.Policy, spec, key []byte, exact bool) (to [][]byte) {
	var otherPeriod [][]byte
	for i := range m.requests {
		r := &m.requests[i]
		if exact != (r.Policy == string(spec)) || (!exact && (!m.isFirst || m.found[r.Counter])) || !m.shouldMigrate(r.Counter) {
			continue
		}
		rest, ok := r.cutScope(key)
		if own, _ := parseInlinePolicy([]byte(r.Policy)); !ok || own.Kind != p.Kind {
			continue
		} else if counter := engine.NamedKey(nil, []byte(r.Counter), rest); limit.PeriodOf(own.Limit) == limit.PeriodOf(p.Limit) {
			to = append(to, counter)
		} else {
			otherPeriod = append(otherPeriod, counter)
		}
		m.found[r.Counter] = exact
	}
	if to == nil && len(otherPeriod) == 1 {
		return otherPeriod
	}
	return to
}

// cutScope strips the rule's Scope from an old key. ok is false if the rule cannot have produced the key.
func (r *Request) cutScope(key []byte) (rest []byte, ok bool) {
	if r.Scope != "" {
		if key, ok = bytes.CutPrefix(key, []byte(r.Scope+" ")); !ok {
			return nil, false
		}
	}
	return key, slices.ContainsFunc(r.keyLayouts(r.Policy), func(parts []Part) bool {
		rest, ok := key, true
		for i := 0; ok && i < len(parts); i++ {
			rest, ok = rulekey.CutPart(rest, parts[i].String(), i == len(parts)-1)
		}
		return ok
	})
}
