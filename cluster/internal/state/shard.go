package state

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// MaxShardID is the highest ID of a shard.
const MaxShardID = 1<<16 - 1

// Shard is the replicated sharding state of one Raft group. It is immutable: an
// edit replaces the whole value.
type Shard struct {
	Set     string  `json:"set"` // ID shared by all shards of one deployment
	ID      int     `json:"id"`
	Catalog Catalog `json:"catalog"`
	Slots   Table   `json:"slots"`
	// Unverified is set by a quorum recovery, which may have lost slot moves. The shard serves no requests until it
	// has compared its slots with all other shards.
	Unverified bool `json:"unverified,omitempty"`
	// Recoveries counts this shard's quorum recoveries. If a node that a recovery dropped comes back, its lower
	// count identifies it as stale.
	Recoveries int `json:"recoveries,omitempty"`

	// These fields cache data derived from Slots, which is too large to scan at each poll.
	owns slot.Ownership
	runs Runs
}

// First reports whether this is the first shard, which owns the catalog. It is also true for a nil s (an unsharded
// cluster).
func (s *Shard) First() bool { return s == nil || s.ID == store.FirstShard }

// Ownership returns the slots that this shard serves, or nil if the cluster is unsharded.
func (s *Shard) Ownership() *slot.Ownership {
	if s == nil {
		return nil
	}
	return &s.owns
}

// Runs returns the cached result of Slots.Runs, which the caller must not modify. It is valid only for a Shard
// returned by State.Shard.
func (s *Shard) Runs() Runs { return s.runs }

// Shard returns this cluster's sharding state, or nil if the cluster is unsharded. It takes no lock.
func (s *State) Shard() *Shard { return s.shard.Load() }

func (s *State) setShard(sh *Shard) {
	if sh != nil {
		sh.runs = sh.Slots.Runs()
		sh.owns = slot.Ownership{Catalog: sh.First() && !sh.Unverified, Moving: sh.Catalog.Plan != nil}
		for n, rec := range sh.runs.All {
			if rec.Hold == Owned && !sh.Unverified {
				sh.owns.Slots.Add(n)
			}
			sh.owns.Moving = sh.owns.Moving || !rec.Settled()
		}
	}
	s.shard.Store(sh)
}

// afterQuorumRecovery returns a copy of s that is marked as recovered and unverified. The first shard may have lost
// catalog versions that other shards already have, so its version jumps far ahead.
func (s *Shard) afterQuorumRecovery() *Shard {
	next := *s
	next.Recoveries++
	next.Unverified = true
	if s.First() {
		next.Catalog.Version += 1 << 32
	}
	return &next
}

// ShardEdit is a change of the Shard. Empty fields change nothing.
type ShardEdit struct {
	Set      string   `json:"set,omitempty"` // if not empty, the cluster joins the deployment Set, with ID as its shard ID
	ID       int      `json:"id,omitempty"`
	Catalog  *Catalog `json:"catalog,omitempty"`
	Slots    Runs     `json:"slots,omitempty"`
	Verified bool     `json:"verified,omitempty"`
	// Change, if set, increments the catalog version on the first shard. It only lists what has changed. The new
	// data is in the rest of the log entry.
	Change *CatalogChange `json:"change,omitempty"`
	Values []byte         `json:"-"` // encoded changes for engine.Keyspace.Install
}

// Append encodes the edit as JSON followed by Values, each prefixed with its length as a uvarint.
func (e *ShardEdit) Append(dst []byte) []byte {
	head, _ := json.Marshal(e) // cannot fail for these field types
	dst = append(binary.AppendUvarint(dst, uint64(len(head))), head...)
	return append(binary.AppendUvarint(dst, uint64(len(e.Values))), e.Values...)
}

// parseShardEdit reads the edit at the beginning of b.
func parseShardEdit(b []byte) (e ShardEdit, rest []byte, err error) {
	var parts [2][]byte
	for i := range parts {
		size, w := binary.Uvarint(b)
		if w <= 0 || size > uint64(len(b)-w) {
			return e, nil, fmt.Errorf("%w: its shard edit is truncated", errEntry)
		}
		parts[i], b = b[w:w+int(size)], b[w+int(size):]
	}
	if err := json.Unmarshal(parts[0], &e); err != nil {
		return e, nil, fmt.Errorf("%w: invalid shard edit: %w", errEntry, err)
	}
	e.Values = parts[1]
	return e, b, nil
}

// applyShard applies an entry of kind WithShard.
func (s *State) applyShard(now int64, payload []byte) error {
	e, rest, err := parseShardEdit(payload)
	if err != nil {
		return err
	}
	next := new(Shard)
	if old := s.Shard(); old != nil {
		*next = *old
	} else if e.Set == "" {
		return fmt.Errorf("%w: it changes a shard, but this cluster is not sharded", errEntry)
	}
	if e.Set != "" {
		next.Set, next.ID = e.Set, e.ID
	}
	if e.Catalog != nil {
		next.Catalog = *e.Catalog
	}
	if e.Change != nil {
		next.Catalog.Version++
		s.recent.add(*e.Change)
	}
	next.Slots.Set(e.Slots)
	next.Unverified = next.Unverified && !e.Verified
	if rest, err = s.applyScripts(rest); err != nil {
		return err
	}
	if err := s.o.Keyspace.Install(now, e.Values); err != nil {
		return err
	}
	// Publish the new shard state only after the values are stored, because slow reads do not take the apply lock.
	defer s.setShard(next)
	return s.o.Keyspace.Apply(now, rest)
}

// Parts holds encoded changes for Keyspace.Install, split so that each part fits in a log entry.
type Parts [][]byte

const partBytes = 512 << 10

// Add calls write to append one change to the last part, starting a new part if the last is full.
func (p *Parts) Add(write func(dst []byte) []byte) {
	if len(*p) == 0 || len((*p)[len(*p)-1]) >= partBytes {
		*p = append(*p, nil)
	}
	last := &(*p)[len(*p)-1]
	*last = write(*last)
}
