// Package legacykey keeps the usage and the overrides of keys that earlier releases stored as the caller spelled them,
// such as "bearer t1" or a whole IPv6 address.
//
// Such a key cannot be renamed: long values are stored as hashes, its successor may be on another shard, and older
// nodes still write it during an upgrade. So its caller goes on counting there until it expires.
package legacykey

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/ask"
)

// Key is the Key and the Counter that a limit had in earlier releases. It is zero if they are the same today.
type Key struct {
	Key, Counter []byte
	Shared       bool // with other callers, as behind NAT64, so the usage is not this caller's
}

// keyStatus is how strongly a stored key claims a request. Of equal claims, today's key wins. Package httplimit
// has the same order.
type keyStatus uint8

const (
	unused keyStatus = iota
	counted
	banned
	overridden
	blocked
)

// knownUnused has hashes of the former keys that another node has found unused, each with its Asker and the
// second of the lookup. It spares a round trip, but only within that second: an operator or an older node may write the key.
var knownUnused [4096]atomic.Uint64

var seed = maphash.MakeSeed()

// lookup is the memory of one choice.
type lookup struct {
	tx  engine.Tx
	key []byte
}

var lookupPool = sync.Pool{New: func() any { return new(lookup) }}

// Choose gives a limit its former key if that has the stronger claim.
func Choose(a *ask.Asker, l *ask.Limit, old Key) {
	if old.Key == nil {
		return
	}
	m := lookupPool.Get().(*lookup)
	defer lookupPool.Put(m)
	key := m.storageKey(l.Policy, old.Key, old.Counter)
	hash := maphash.Bytes(seed, key) ^ maphash.Comparable(seed, a)
	slot := &knownUnused[hash%uint64(len(knownUnused))]
	hash ^= uint64(time.Now().Unix())
	if slot.Load() == hash {
		return
	}
	legacyStatus, asked := m.keyStatus(a, key)
	if legacyStatus == unused || (legacyStatus < overridden && old.Shared) {
		if asked {
			slot.Store(hash)
		}
		return
	}
	if currentStatus, _ := m.keyStatus(a, m.storageKey(l.Policy, l.Key, l.Counter)); legacyStatus > currentStatus {
		l.Key, l.Counter = old.Key, old.Counter
	}
}

// storageKey is ask.Limit.Stored, which would allocate. The result is valid until the next call.
func (m *lookup) storageKey(name, key, counter []byte) []byte {
	if counter != nil {
		return counter
	}
	m.key = engine.NamedKey(m.key[:0], name, key)
	return m.key
}

// keyStatus reads this node's copy of the store. A sidecar has none and a shard only a part, so they ask the store,
// unless it is down.
func (m *lookup) keyStatus(a *ask.Asker, key []byte) (c keyStatus, asked bool) {
	if len(key) > engine.MaxKey {
		return unused, false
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
			return blocked, false
		} else if ok {
			return overridden, false
		}
	}
	if i, ok := m.tx.Inspect(key); ok && i.BanMs > 0 {
		return banned, false
	} else if ok {
		return counted, false
	}
	return unused, false
}

// queryKeyStatus bypasses the Asker, because a lookup that fails is no failed decision.
func queryKeyStatus(a *ask.Asker, key []byte) (c keyStatus, ok bool) {
	args := [][]byte{[]byte("INSPECT"), bytes.Clone(key)}
	cmd, errText := a.Table.Find(args)
	if errText != "" {
		return unused, false
	}
	done := make(chan struct{}, 1)
	b := store.Batch{Requests: []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}, Done: func(*store.Batch) { done <- struct{}{} }}
	if !a.Store.Run(&b) {
		<-done
	}
	has := func(field string) bool { return bytes.Contains(b.Out, []byte("\r\n"+field+"\r\n")) }
	switch {
	case b.Outcome != store.Decided || b.Why != "":
		return unused, false
	case has("override") && !has("override_key"): // the latter names a network, whose override holds for both keys
		if has("override\r\n$5\r\nBLOCK") {
			return blocked, true
		}
		return overridden, true
	case has("banned_ms"):
		return banned, true
	case has("limit"):
		return counted, true
	}
	return unused, true
}
