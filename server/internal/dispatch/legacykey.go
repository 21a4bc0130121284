package dispatch

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// This file keeps the usage and the overrides of keys that earlier releases stored without canonicalizing them, such
// as "bearer t1" or a whole IPv6 address.
//
// Such a key cannot be renamed: long values are stored as hashes, and the canonical key may be on another shard. So
// the caller is counted under the legacy key until that key expires.

// LegacyKey holds the Key and Counter that earlier releases used for a limit. It is the zero value if the current release
// uses the same ones.
type LegacyKey struct {
	Key, Counter []byte
	Shared       bool // other callers share the legacy key, as behind NAT64, so its usage cannot be attributed to this caller
}

// keyStatus is the state of a stored key, in increasing order of precedence. A request uses the legacy key only if
// its status is higher than the current key's.
type keyStatus uint8

const (
	keyUnused keyStatus = iota
	keyCounted
	keyBanned
	keyOverridden
	keyBlocked
)

// knownUnused is a negative cache that saves round trips to other nodes. It holds legacy keys that a query found
// unused, and Shared keys that had no override. Each entry is a hash of the key, the Asker and the Unix second of
// the lookup. Entries are valid only within that second, because an operator may write the key.
var knownUnused [4096]atomic.Uint64

var legacyKeySeed = maphash.MakeSeed()

// keyLookup holds the reusable scratch memory for one call of Choose.
type keyLookup struct {
	tx  engine.Tx
	key []byte
}

var keyLookupPool = sync.Pool{New: func() any { return new(keyLookup) }}

// ChooseKey switches l to the legacy key if that key's status takes precedence over the current key's: see keyStatus.
// A Shared legacy key is used only if it has an override or a block.
func ChooseKey(a *Asker, l *Limit, old LegacyKey) {
	if old.Key == nil {
		return
	}
	m := keyLookupPool.Get().(*keyLookup)
	defer keyLookupPool.Put(m)
	key := m.storageKey(l.Policy, old.Key, old.Counter)
	hash := maphash.Bytes(legacyKeySeed, key) ^ maphash.Comparable(legacyKeySeed, a)
	slot := &knownUnused[hash%uint64(len(knownUnused))]
	hash ^= uint64(time.Now().Unix())
	if slot.Load() == hash {
		return
	}
	legacyStatus, asked := m.keyStatus(a, key)
	if legacyStatus == keyUnused || (legacyStatus < keyOverridden && old.Shared) {
		if asked {
			slot.Store(hash)
		}
		return
	}
	if currentStatus, _ := m.keyStatus(a, m.storageKey(l.Policy, l.Key, l.Counter)); legacyStatus > currentStatus {
		l.Key, l.Counter = old.Key, old.Counter
	}
}

// storageKey is an allocation-free version of dispatch.Limit.Stored. The result is valid until the next call.
func (m *keyLookup) storageKey(name, key, counter []byte) []byte {
	if counter != nil {
		return counter
	}
	m.key = engine.NamedKey(m.key[:0], name, key)
	return m.key
}

// keyStatus reads the status of a key from this node's copy of the state. A sidecar has no copy and a shard has
// only part of the keys, so those nodes query the store instead, except during an outage. asked reports whether the
// result came from such a query.
func (m *keyLookup) keyStatus(a *Asker, key []byte) (c keyStatus, asked bool) {
	if len(key) > engine.MaxKey {
		return keyUnused, false
	}
	if a.Partial && !a.Outage() {
		if c, ok := queryKeyStatus(a, key); ok {
			return c, true
		}
	}
	a.State.BeginInto(&m.tx, 0)
	defer m.tx.End()
	name, _, _ := bytes.Cut(key, []byte(":"))
	if p := m.tx.Policy(name); p != nil {
		if o, ok := m.tx.Override(p, key); ok && o.Rule == policy.Block {
			return keyBlocked, false
		} else if ok {
			return keyOverridden, false
		}
	}
	if i, ok := m.tx.Inspect(key); ok && i.BanMs > 0 {
		return keyBanned, false
	} else if ok {
		return keyCounted, false
	}
	return keyUnused, false
}

// queryKeyStatus sends INSPECT directly to the store. It bypasses the Asker, so that a failed lookup does not count
// as a failed decision.
func queryKeyStatus(a *Asker, key []byte) (c keyStatus, ok bool) {
	args := [][]byte{[]byte("INSPECT"), bytes.Clone(key)}
	cmd, errText := a.Table.Find(args)
	if errText != "" {
		return keyUnused, false
	}
	done := make(chan struct{}, 1)
	b := store.Batch{Requests: []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}, Done: func(*store.Batch) { done <- struct{}{} }}
	if !a.Store.Run(&b) {
		<-done
	}
	has := func(field string) bool { return bytes.Contains(b.Out, []byte("\r\n"+field+"\r\n")) }
	switch {
	case b.Outcome != store.Decided || b.Why != "":
		return keyUnused, false
	case has("override") && !has("override_key"): // override_key marks a network's override, which applies to the legacy and current keys alike
		if has("override\r\n$5\r\nBLOCK") {
			return keyBlocked, true
		}
		return keyOverridden, true
	case has("banned_ms"):
		return keyBanned, true
	case has("limit"):
		return keyCounted, true
	}
	return keyUnused, true
}
