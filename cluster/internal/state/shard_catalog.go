package state

import (
	"slices"
)

// Catalog is what the first shard changes, and the others copy. The policies, the overrides of networks and the
// loaded scripts belong to it too, but stay where a cluster without shards has them.
type Catalog struct {
	Version uint64        `json:"version"` // rises with each change
	Members []ShardMember `json:"members"` // sorted by ID
	LastID  int           `json:"last_id"`
	// Plan has the Owner that each slot is to get; nil: no rebalance runs. Moves is how many had another at first, and
	// Planned the version that brought the plan.
	Plan    Runs   `json:"plan,omitempty"`
	Moves   int    `json:"moves,omitempty"`
	Planned uint64 `json:"planned,omitempty"`
	// Watcher is the token that has last asked for the plan. Stopped: the plan was dropped, and it has not been told yet.
	Watcher string `json:"watcher,omitempty"`
	Stopped bool   `json:"stopped,omitempty"`
	// ScriptFlushes is, in a copy, how often the first shard had flushed its scripts.
	ScriptFlushes uint64 `json:"script_flushes,omitempty"`
}

// ShardMember says where to find a shard. After a restore only ID is known.
type ShardMember struct {
	ID      int      `json:"id"`
	Cluster string   `json:"cluster,omitempty"`
	Nodes   []Server `json:"nodes,omitempty"`
	Leaving bool     `json:"leaving,omitempty"`

	Recoveries int `json:"recoveries,omitempty"` // the most that it has reported
}

// Member returns the shard with that ID, or nil.
func (c *Catalog) Member(id int) *ShardMember {
	if i := slices.IndexFunc(c.Members, func(m ShardMember) bool { return m.ID == id }); i >= 0 {
		return &c.Members[i]
	}
	return nil
}

// Clone returns a copy whose Members may be changed.
func (c Catalog) Clone() *Catalog {
	c.Members = slices.Clone(c.Members)
	return &c
}

// CatalogChange says what to fetch to get from one version of the catalog to a later one.
type CatalogChange struct {
	Policies bool     `json:"policies,omitempty"`
	Scripts  bool     `json:"scripts,omitempty"`
	Keys     [][]byte `json:"keys,omitempty"` // of overrides, each after the byte of its database
}

// recentChanges are those that have led to the present version of the catalog, oldest first. They are only in memory:
// a shard that is further behind fetches everything.
type recentChanges struct {
	all  []CatalogChange
	size int // changes and their keys
}

const maxRecent = 16384

func (r *recentChanges) add(c CatalogChange) {
	r.all, r.size = append(r.all, c), r.size+1+len(c.Keys)
	for r.size > maxRecent {
		r.size -= 1 + len(r.all[0].Keys)
		r.all[0], r.all = CatalogChange{}, r.all[1:]
	}
}

// CatalogCopy is what brings a shard to a version of the catalog.
type CatalogCopy struct {
	Catalog  Catalog   `json:"catalog"`
	Policies []byte    `json:"policies,omitempty"` // for Install
	Scripts  *[][]byte `json:"scripts,omitempty"`  // all; nil: unchanged
	// Overrides are parts for Install. With Whole, no others exist. They may be of a later version, which repeats them.
	Overrides Parts `json:"overrides,omitempty"`
	Whole     bool  `json:"whole,omitempty"`
}

// CatalogSince returns, on the first shard, what a copy of that version lacks.
func (s *State) CatalogSince(version uint64) (c CatalogCopy) {
	ks := s.o.Keyspace
	var keys [][]byte
	s.Lock()
	c.Catalog = s.Shard().Catalog
	c.Catalog.ScriptFlushes = s.scriptFlushes
	missed := c.Catalog.Version - min(version, c.Catalog.Version)
	c.Whole = version == 0 || missed > uint64(len(s.recent.all))
	policies, scripts := c.Whole, c.Whole
	if !c.Whole {
		for _, change := range s.recent.all[len(s.recent.all)-int(missed):] {
			policies, scripts, keys = policies || change.Policies, scripts || change.Scripts, append(keys, change.Keys...)
		}
	}
	if policies {
		c.Policies = ks.ExportPolicies(nil)
	}
	if scripts {
		c.Scripts = new(append([][]byte{}, s.scripts.list()...))
	}
	s.Unlock()
	if c.Whole {
		ks.WalkCatalog(func(db uint8, key []byte) { keys = append(keys, append([]byte{db}, key...)) })
	}
	for _, key := range keys {
		c.Overrides.Add(func(dst []byte) []byte { return ks.Export(dst, key[0], key[1:]) })
	}
	return c
}
