package shard

import (
	"context"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// WhyUnverified is the reason reported while a shard serves no requests after a quorum recovery.
const WhyUnverified = "the shard was recovered from a quorum loss, and serves no requests until it has compared its slots with all other shards"

// report is a node's reply to a poll: the status of its shard.
type report struct {
	Set     string              `json:"set"` // ID of the sharded deployment; empty if the cluster is not a shard
	ID      int                 `json:"id"`
	Cluster string              `json:"cluster"`
	Level   int                 `json:"level"`
	Node    string              `json:"node"` // Raft ID of the reporting node
	Leads   bool                `json:"leads"`
	Why     string              `json:"why,omitempty"` // why the shard is not serving requests
	Nodes   []store.ClusterNode `json:"nodes"`
	Version uint64              `json:"version"` // catalog version
	Slots   state.Runs          `json:"slots"`
	Stalled string              `json:"stalled,omitempty"`

	Recoveries int `json:"recoveries,omitempty"`

	Memory    int64 `json:"memory"`
	MaxMemory int64 `json:"max_memory"`
	Keys      int64 `json:"keys"` // estimated number of keys, or -1 if they were not counted

	HistoryGrowth int64 `json:"history_growth,omitempty"` // see engine.Stats

	Users []string `json:"users,omitempty"` // result of Config.Users, if requested
}

// reportRequest asks for a report. It identifies the caller, so that the caller's shard can be found again after
// all its addresses have changed.
type reportRequest struct {
	Keys  bool         `json:"keys,omitempty"` // estimate the number of keys
	Users bool         `json:"users,omitempty"`
	Set   string       `json:"set,omitempty"`
	Shard int          `json:"shard,omitempty"`
	Node  state.Server `json:"node,omitzero"`
}

func (co *Coordinator) serveReport(_ context.Context, q reportRequest) (report, error) {
	status, ks, s := co.host.Status(), co.cfg.Keyspace, co.state.Shard()
	serves := status.Serving || status.Excluded == store.ExcludedWiped // a wiped cluster can still be added as a new shard
	r := report{
		Cluster: status.ClusterID, Level: status.FormatLevel, Node: status.ServerID, Leads: serves && co.host.Term() != 0,
		Why: status.Why, Nodes: status.Nodes, Memory: ks.UsedMemory(), MaxMemory: ks.MaxMemory(), Keys: -1,
		HistoryGrowth: ks.Stats(-1).HistoryGrowth,
	}
	if q.Keys {
		r.Keys = 0
		for _, n := range ks.EstimateStats(co.host.Now()).Keys {
			r.Keys += n
		}
	}
	if q.Users {
		r.Users = co.cfg.Users()
	}
	if s == nil {
		return r, nil
	}
	r.Set, r.ID, r.Version, r.Slots = s.Set, s.ID, s.Catalog.Version, s.Runs()
	r.Recoveries = s.Recoveries
	if reason := co.mover.stalled.Load(); reason != nil && r.Leads {
		r.Stalled = *reason
	}
	if s.Unverified {
		r.Why = WhyUnverified
	}
	if q.Set == s.Set {
		co.peers.recordCaller(q.Shard, q.Node)
	}
	return r, nil
}

// servers lists the nodes of a report.
func (r *report) servers() (all []state.Server) {
	for _, n := range r.Nodes {
		all = append(all, state.Server{ID: n.ServerID, Addr: n.Addr, Voter: n.Voter})
	}
	return all
}
