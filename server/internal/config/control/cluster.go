package control

import (
	"context"
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Cluster is the Controller's interface to the other nodes. cluster.Peers documents the methods.
type Cluster interface {
	Shards() (all []store.Shard, self string)
	Call(ctx context.Context, to store.ClusterNode, request []byte) (reply []byte, sent bool, err error)
	Level() int
	Update(context.Context, func(*engine.Tx)) error
	DeliverCatalog(context.Context) error
}

// standalone is the Cluster of a server without a Raft log.
type standalone struct {
	ks    *engine.Keyspace
	clock func() int64
}

const standaloneID = "local"

func (standalone) Shards() ([]store.Shard, string) {
	return []store.Shard{{ID: store.FirstShard, Nodes: []store.ClusterNode{{ServerID: standaloneID, Voter: true, Leader: true}}}}, standaloneID
}

func (standalone) Call(context.Context, store.ClusterNode, []byte) ([]byte, bool, error) {
	return nil, false, errors.New("there is no other node")
}

func (standalone) Level() int                           { return engine.FormatLevel }
func (standalone) DeliverCatalog(context.Context) error { return nil }

func (a standalone) Update(_ context.Context, f func(*engine.Tx)) error {
	var now int64
	if a.clock != nil {
		now = a.clock()
	}
	tx := a.ks.Begin(now)
	defer tx.End()
	f(tx)
	return nil
}

// member is a node of any shard.
type member struct {
	store.ClusterNode
	shard int
}

// members is a snapshot of the membership of all shards.
type members struct {
	self    string
	byID    map[string]member
	unknown map[int]bool // has an entry for every shard; true if the shard's nodes are not known here
	voters  []string     // IDs of the first shard's voters
	leader  string       // ID of the first shard's leader, or "" if unknown
}

func (c *Controller) members() members {
	shards, self := c.o.Cluster.Shards()
	m := members{self: self, byID: map[string]member{}, unknown: map[int]bool{}}
	for _, s := range shards {
		m.unknown[s.ID] = len(s.Nodes) == 0
		for _, n := range s.Nodes {
			m.byID[n.ServerID] = member{n, s.ID}
			if s.ID == store.FirstShard && n.Voter {
				m.voters = append(m.voters, n.ServerID)
			}
			if s.ID == store.FirstShard && n.Leader {
				m.leader = n.ServerID
			}
		}
	}
	return m
}

func (m members) selfIsLeader() bool { return m.leader == m.self }

func (m members) has(id string) bool { return m.byID[id].shard != 0 }

// hasLeft reports whether the node that sent a stored report is no longer a member.
func (m members) hasLeft(id string, r revision.Report) bool { return !m.has(id) && !m.unknown[r.Shard] }

// anyReporterHasLeft reports whether any stored report is from a former member. The leader deletes such reports.
func (m members) anyReporterHasLeft(s *revision.State) bool {
	for id, r := range s.Reports {
		if m.hasLeft(id, r) {
			return true
		}
	}
	return false
}

// edit is a configuration change in progress. Code that modifies the State must also call Save.
type edit struct {
	*revision.State
	set *policy.Set
	tx  *engine.Tx // gives access to the keys, and to the policies as they were before the edit
}

// commit makes the draft the current revision. It fails if the usage histories of the draft's policies would not
// fit in memory.
func (e *edit) commit(d *revision.Draft) error {
	if err := e.tx.HistoriesFit(slices.Concat(d.Policies, d.Omitted, d.Restore)...); err != nil {
		return err
	}
	return e.Commit(e.set, d)
}

// lookupPolicy returns a policy that is in force after the edits so far, or nil.
func (e *edit) lookupPolicy(name string) *policy.Policy {
	if p := e.set.Get([]byte(name)); p != nil {
		return &p.Policy
	}
	return nil
}

// runEdit runs change in a transaction, and keeps its edits unless it fails.
func runEdit(tx *engine.Tx, change func(*edit) error) (edited bool, err error) {
	err = tx.EditPolicies(func(set *policy.Set) error {
		e := edit{revision.Decode(set.Attachments()), set, tx}
		if e.Err != nil {
			return e.Err
		}
		err := change(&e)
		edited = err == nil && set.Edited()
		return err
	})
	switch err {
	case engine.ErrLevel:
		return false, errUpgrading
	case engine.ErrCatalog:
		return false, errNoLeader
	}
	return edited, err
}
