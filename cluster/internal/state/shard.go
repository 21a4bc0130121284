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

// Shard makes a cluster one of several, from store.ShardsLevel on. It never changes: an edit replaces it.
type Shard struct {
	Set     string  `json:"set"` // the same in all shards that belong together
	ID      int     `json:"id"`
	Catalog Catalog `json:"catalog"`
	Slots   Table   `json:"slots"`
	// Unverified: a quorum recovery may have lost moves. The shard decides nothing until it has compared its slots
	// with all others.
	Unverified bool `json:"unverified,omitempty"`
	// Recoveries counts those recoveries. It tells the shard from its lost nodes, should they come back.
	Recoveries int `json:"recoveries,omitempty"`

	// Made from Slots, which is too large to be read at each poll.
	owns slot.Ownership
	runs Runs
}

// First reports whether the catalog is changed here. That is also true without shards, when s is nil.
func (s *Shard) First() bool { return s == nil || s.ID == store.FirstShard }

// Ownership is what the shard decides on, or nil without shards.
func (s *Shard) Ownership() *slot.Ownership {
	if s == nil {
		return nil
	}
	return &s.owns
}

// Runs is Slots.Runs of a State's Shard, for reading only.
func (s *Shard) Runs() Runs { return s.runs }

// Shard returns this cluster's part among shards, or nil. It takes no lock.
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

// afterQuorumRecovery returns the shard as a quorum recovery leaves it. The first one may have forgotten versions of the
// catalog that others have, so it skips far beyond them.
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
	Set      string   `json:"set,omitempty"` // with ID: the cluster becomes this shard
	ID       int      `json:"id,omitempty"`
	Catalog  *Catalog `json:"catalog,omitempty"`
	Slots    Runs     `json:"slots,omitempty"`
	Verified bool     `json:"verified,omitempty"`
	// Change is a new version of the catalog on the first shard. The rest of the entry makes the change.
	Change *CatalogChange `json:"change,omitempty"`
	Values []byte         `json:"-"` // for engine.Keyspace.Install
}

// Append encodes the edit: its JSON and its Values, each after its length as an unsigned varint.
func (e *ShardEdit) Append(dst []byte) []byte {
	head, _ := json.Marshal(e) // all its types can be encoded
	dst = append(binary.AppendUvarint(dst, uint64(len(head))), head...)
	return append(binary.AppendUvarint(dst, uint64(len(e.Values))), e.Values...)
}

// parseShardEdit reads the edit at the beginning of b.
func parseShardEdit(b []byte) (e ShardEdit, rest []byte, err error) {
	var parts [2][]byte
	for i := range parts {
		size, w := binary.Uvarint(b)
		if w <= 0 || size > uint64(len(b)-w) {
			return e, nil, fmt.Errorf("%w: its change of the shard is truncated", errEntry)
		}
		parts[i], b = b[w:w+int(size)], b[w+int(size):]
	}
	if err := json.Unmarshal(parts[0], &e); err != nil {
		return e, nil, fmt.Errorf("%w: its change of the shard: %w", errEntry, err)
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
		return fmt.Errorf("%w: it changes a shard, and this cluster is none", errEntry)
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
	// After the values, because slow reads do not take the apply lock.
	defer s.setShard(next)
	return s.o.Keyspace.Apply(now, rest)
}

// Parts are changes for Install, divided so that each part fits an entry.
type Parts [][]byte

const partBytes = 512 << 10

// Add adds the change that write appends.
func (p *Parts) Add(write func(dst []byte) []byte) {
	if len(*p) == 0 || len((*p)[len(*p)-1]) >= partBytes {
		*p = append(*p, nil)
	}
	last := &(*p)[len(*p)-1]
	*last = write(*last)
}
