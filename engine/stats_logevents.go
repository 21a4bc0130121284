package engine

import (
	"bytes"
	"sync/atomic"
)

// Notes are events that wait for their reader. Decisions never wait: there is room for a few notes, and when
// it is full, further ones are only counted.
type Notes struct {
	waiting chan Note
	more    atomic.Int64
}

// Note is about one decision.
type Note struct {
	DB     uint8
	Key    string // as stored: policy:key for a key under a policy
	Policy string // for a ban: the name of the policy, or its algorithm if it has none

	Cost, Capacity int64 // for a request that costs too much
}

// newNotes makes Notes with room for so many.
func newNotes(capacity int) *Notes { return &Notes{waiting: make(chan Note, capacity)} }

// Take returns the notes since the last Take, and how many more did not fit.
func (n *Notes) Take() (notes []Note, more int64) {
	for range len(n.waiting) { // not until it is empty: under a flood, each note taken makes room for the next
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
	if len(n.waiting) < cap(n.waiting) { // otherwise there is no need to copy the key
		select {
		case n.waiting <- Note{db, string(key), policy, cost, capacity}:
			return
		default:
		}
	}
	n.more.Add(1)
}

// How many notes there is room for. This limits the lines that each Take can add to a log.
const (
	maxBanNotes       = 8
	maxTooCostlyNotes = 1
	maxConflictNotes  = 1
)

// Bans has a note for each new ban, except under policies in SHADOW.
func (ks *Keyspace) Bans() *Notes { return ks.bans }

// Disputed has a note for each request that Stats.Disputed counts.
func (ks *Keyspace) Disputed() *Notes { return ks.conflictNotes }

// TooCostly has the notes of Tx.TooCostly.
func (ks *Keyspace) TooCostly() *Notes { return ks.tooCostly }

// TooCostly notes that a request on key costs more than the capacity, so it can never pass. It is for
// commands in which that is probably a mistake.
func (tx *Tx) TooCostly(key []byte, cost, capacity int64) {
	if tx.probe == noProbe {
		tx.ks.tooCostly.Add(tx.db, key, "", cost, capacity)
		return
	}
	notes, db, kept := tx.ks.tooCostly, tx.db, bytes.Clone(key)
	tx.After(func() { notes.Add(db, kept, "", cost, capacity) })
}
