package engine

import (
	"bytes"
	"sync/atomic"
)

// Notes is a small bounded queue of events to be logged. Adding never blocks: when the queue is full, further
// events are dropped and counted.
type Notes struct {
	waiting chan Note
	more    atomic.Int64
}

// Note is a log event about one decision.
type Note struct {
	DB     uint8
	Key    string // as stored: policy:key for a key under a policy
	Policy string // for a ban: the policy's name, or the algorithm of an unnamed policy

	Cost, Capacity int64 // for a request that costs too much
}

// newNotes returns a queue that holds up to capacity events.
func newNotes(capacity int) *Notes { return &Notes{waiting: make(chan Note, capacity)} }

// Take removes and returns the queued events. It also returns the number of events dropped since the last call.
func (n *Notes) Take() (notes []Note, more int64) {
	for range len(n.waiting) { // do not drain until empty, which might never happen under a flood
		select {
		case note := <-n.waiting:
			notes = append(notes, note)
		default:
		}
	}
	return notes, n.more.Swap(0)
}

// Add adds an event. The key is copied.
func (n *Notes) Add(db uint8, key []byte, policy string, cost, capacity int64) {
	if len(n.waiting) < cap(n.waiting) { // avoid copying the key if the queue is full
		select {
		case n.waiting <- Note{db, string(key), policy, cost, capacity}:
			return
		default:
		}
	}
	n.more.Add(1)
}

// Capacities of the event queues. They limit the log lines that each Take can produce.
const (
	maxBanNotes       = 8
	maxTooCostlyNotes = 1
	maxConflictNotes  = 1
)

// Bans returns the queue of events for new bans. Policies in shadow mode add none.
func (ks *Keyspace) Bans() *Notes { return ks.bans }

// Disputed returns the queue of events for limit conflicts: see Stats.Disputed.
func (ks *Keyspace) Disputed() *Notes { return ks.conflictNotes }

// TooCostly returns the queue of events recorded by Tx.TooCostly.
func (ks *Keyspace) TooCostly() *Notes { return ks.tooCostly }

// TooCostly queues a log event for a request whose cost exceeds the capacity. Such a request can never be allowed.
// Commands call TooCostly where the cost is probably a mistake.
func (tx *Tx) TooCostly(key []byte, cost, capacity int64) {
	if tx.probe == noProbe {
		tx.ks.tooCostly.Add(tx.db, key, "", cost, capacity)
		return
	}
	notes, db, kept := tx.ks.tooCostly, tx.db, bytes.Clone(key)
	tx.After(func() { notes.Add(db, kept, "", cost, capacity) })
}
