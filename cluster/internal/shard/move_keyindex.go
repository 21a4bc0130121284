package shard

import (
	"context"
	"sync"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
)

// keyIndex lists the keys in a set of slots. It may include keys that no longer exist.
type keyIndex struct {
	slots slot.Set // never changes

	mu   sync.Mutex
	keys map[uint16]map[string]none // by slot; each key is prefixed with its database byte
}

// withKeyIndex builds an index of the keys in slots, and keeps it up to date while f runs. The keyspace has no
// permanent index by slot, because moves are rare and every cluster would pay for the index in memory and time.
func (co *Coordinator) withKeyIndex(ctx context.Context, slots []uint16, f func(*keyIndex) error) error {
	keys := &keyIndex{keys: map[uint16]map[string]none{}}
	for _, n := range slots {
		keys.slots.Add(n)
	}
	// Start tracking writes before the walk, so that no key is missed. The walk finds the keys committed earlier,
	// and the proposer reports the rest.
	if err := co.host.TrackWrites(ctx, keys.add); err != nil {
		return err
	}
	defer func() { _ = co.host.TrackWrites(ctx, nil) }() // fails only if this node's leadership is ending, which also ends the tracking
	co.cfg.Keyspace.Walk(keys.add)
	return f(keys)
}

func (x *keyIndex) add(db uint8, key []byte) {
	n := engine.SlotOf(db, key)
	if !x.slots.Has(n) || engine.InCatalog(db, key) {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.keys[n] == nil {
		x.keys[n] = map[string]none{}
	}
	x.keys[n][string(rune(db))+string(key)] = none{} // db is below 128, so it is one byte
}

func (x *keyIndex) keysInSlot(n uint16) (keys [][]byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key := range x.keys[n] {
		keys = append(keys, []byte(key))
	}
	return keys
}

func (x *keyIndex) removeSlots(slots state.Runs) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for n := range slots.All {
		delete(x.keys, n)
	}
}
