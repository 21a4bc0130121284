package ui

import (
	"fmt"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/server/operate"
)

type shard struct {
	ID             int        `json:"id"`
	Self           bool       `json:"self"`
	State          string     `json:"state"` // up, down, stalled, behind or leaving
	Slots          int        `json:"slots"`
	PlannedSlots   int        `json:"planned_slots"`
	Nodes          int        `json:"nodes"`
	Leader         string     `json:"leader"` // empty if unknown
	MemoryMiB      chartValue `json:"memory_mib"`
	MemoryLimitMiB chartValue `json:"memory_limit_mib"` // 0 for no limit
}

// addShards adds the shards to a status, if there are any.
func (p *Page) addShards(s *status) {
	m := p.node.Shards()
	if m == nil {
		s.Deciding = s.Deciding && !p.node.Awaited()
		return
	}
	s.Node, s.Deciding = fmt.Sprintf("%d/%s", m.Self, s.Node), false
	for _, of := range m.Shards {
		one := shard{
			ID: of.ID, Self: of.ID == m.Self, State: "up", Slots: of.Slots, PlannedSlots: of.Planned, Nodes: len(of.Nodes),
			MemoryMiB: mebibytes(of.Memory), MemoryLimitMiB: mebibytes(of.MaxMemory),
		}
		switch {
		case of.Down != "":
			one.State = "down"
		case of.Stalled != "":
			one.State = "stalled"
		case of.Behind:
			one.State = "behind"
		case of.Leaving:
			one.State = "leaving"
		}
		for _, n := range of.Nodes {
			if n.Leader && of.Down == "" {
				one.Leader = n.NodeID
			}
		}
		s.Deciding = s.Deciding || (of.Down == "" && of.Slots > 0)
		s.Shards = append(s.Shards, one)
	}
}

// setKeyShard records in k which shard owns the key.
func (p *Page) setKeyShard(k *operate.Key) {
	if m := p.node.Shards(); m != nil {
		k.Locate(func(key string) int { return int(m.Owner[slot.Of([]byte(key))]) })
	}
}
