package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// dumpStep is how many slots a Dump reads while a stripe is locked. It is small because each may be a sliding
// log of 30 MB, which is encoded before the size of the chunk is checked.
const dumpStep = 4

// Dump reads all keys, to write a new state file. It is a fuzzy snapshot: each key is read at a different instant.
// For a consistent state, apply consecutive checkpoints (see Cut) on top. Start with the first checkpoint that
// began after Dump was called, and end with one that began after the dump ended. The result is the state at the
// last checkpoint.
type Dump struct {
	ks     *Keyspace
	begun  bool
	stripe int
	db     int
	at     uint64
	encodeStats
}

// Dump starts reading all keys. Several dumps may run concurrently with each other, with decisions and with
// checkpoints.
func (ks *Keyspace) Dump() *Dump { return &Dump{ks: ks} }

// Append appends encoded keys to dst until it is max bytes long. Large values may exceed that. It returns
// false at the end.
func (d *Dump) Append(dst []byte, max int) (out []byte, more bool) {
	latest := d.ks.Latest()
	if !d.begun {
		d.begun = true
		dst = d.n.Policies(dst, d.ks.policies.Load())
	}
	var large codec.Large
	put := func(key []byte, v *limit.Value) {
		if v.Expiry() > latest && !large.Take(key, v) {
			dst = d.n.Put(dst, uint8(d.db), key, v)
		}
	}
	for d.stripe < len(d.ks.stripes) {
		if len(dst) >= max {
			return dst, true
		}
		done := true
		st := &d.ks.stripes[d.stripe]
		st.mu.Lock()
		if t := st.tables[d.db]; t != nil {
			t.SetNow(latest)
			d.at, done = t.Dump(d.at, dumpStep, put)
		}
		st.mu.Unlock()
		for i := range large {
			dst = d.n.Put(dst, uint8(d.db), large[i].Key, &large[i].Value)
		}
		large = nil
		if done {
			d.at = 0
			d.db++
			if d.db == codec.TotalDatabases {
				d.db = 0
				d.stripe++
			}
		}
	}
	return dst, false
}
