package state

import (
	"slices"
)

// Catalog is the deployment-wide metadata, which the first shard owns and the other shards copy. Policies, network
// overrides and loaded scripts are replicated with the catalog, but are stored in the same place as in an unsharded
// cluster.
type Catalog struct {
	Version uint64        `json:"version"` // rises with each change
	Members []ShardMember `json:"members"` // sorted by ID
	LastID  int           `json:"last_id"`
	// Plan holds the planned Owner of each slot, or is nil if no rebalance is running. Moves is the total number of
	// slots to move, and Planned is the catalog version that introduced the plan.
	Plan    Runs   `json:"plan,omitempty"`
	Moves   int    `json:"moves,omitempty"`
	Planned uint64 `json:"planned,omitempty"`
	// Watcher is the token of the operator who last polled the rebalance. Stopped means that the plan was dropped
	// and this operator has not been told yet.
	Watcher string `json:"watcher,omitempty"`
	Stopped bool   `json:"stopped,omitempty"`
	// ScriptFlushes is the first shard's count of script flushes. It is set only in copies of the catalog.
	ScriptFlushes uint64 `json:"script_flushes,omitempty"`
}

// ShardMember says where to find a shard. After a restore only ID is known.
type ShardMember struct {
	ID      int      `json:"id"`
	Cluster string   `json:"cluster,omitempty"`
	Nodes   []Server `json:"nodes,omitempty"`
	Leaving bool     `json:"leaving,omitempty"`

	Recoveries int `json:"recoveries,omitempty"` // highest count of quorum recoveries that the shard has reported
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
	Keys     [][]byte `json:"keys,omitempty"` // keys of changed overrides, each prefixed with its database byte
}

// recentChanges is a bounded in-memory list of the latest catalog changes, oldest first. A shard that is further
// behind fetches the whole catalog.
type recentChanges struct {
	all  []CatalogChange
	size int // number of changes plus number of keys
}

const maxRecent = 16384

func (r *recentChanges) add(c CatalogChange) {
	r.all, r.size = append(r.all, c), r.size+1+len(c.Keys)
	for r.size > maxRecent {
		r.size -= 1 + len(r.all[0].Keys)
		r.all[0], r.all = CatalogChange{}, r.all[1:]
	}
}

// CatalogCopy holds the data that a shard needs to update its copy of the catalog.
type CatalogCopy struct {
	Catalog  Catalog   `json:"catalog"`
	Policies []byte    `json:"policies,omitempty"` // encoded for Keyspace.Install
	Scripts  *[][]byte `json:"scripts,omitempty"`  // all scripts, or nil if they are unchanged
	// Overrides are encoded for Keyspace.Install. If Whole is set, the list is complete. The values may be newer
	// than Catalog.Version, in which case the next update sends them again.
	Overrides Parts `json:"overrides,omitempty"`
	Whole     bool  `json:"whole,omitempty"`
}

// CatalogSince returns the update for a shard whose catalog is at the given version. It is called on the first
// shard.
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
