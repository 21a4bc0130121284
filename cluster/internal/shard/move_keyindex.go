package shard

import (
	"context"
	"sync"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
)

// keyIndex lists the keys of some slots. It may have more than exist.
type keyIndex struct {
	slots slot.Set // never changes

	mu   sync.Mutex
	keys map[uint16]map[string]none // each after the byte of its database
}

// withKeyIndex lists the keys of slots, and keeps the list complete while f runs. The keyspace has no index by slot: that
// would cost memory and time in every cluster, for the rare moves of a few.
func (co *Coordinator) withKeyIndex(ctx context.Context, slots []uint16, f func(*keyIndex) error) error {
	keys := &keyIndex{keys: map[uint16]map[string]none{}}
	for _, n := range slots {
		keys.slots.Add(n)
	}
	// Tracking begins before the walk, so a key is either committed when the walk begins or reported by the proposer.
	if err := co.host.TrackWrites(ctx, keys.add); err != nil {
		return err
	}
	defer func() { _ = co.host.TrackWrites(ctx, nil) }() // it fails only if the proposer has ended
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
