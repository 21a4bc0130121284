package render

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/input"
)

// Shards is the result of `stint shards list`. Its JSON form is a stable interface, like Status's.
type Shards []Shard

// Shard is one row of `stint shards list`.
type Shard struct {
	ID          int64       `json:"id"`
	ClusterID   string      `json:"cluster_id"`
	Self        bool        `json:"self"` // the queried node belongs to this shard
	Slots       int64       `json:"slots"`
	Planned     int64       `json:"planned_slots"`
	Keys        int64       `json:"keys"` // -1: not known
	MemoryBytes int64       `json:"memory_bytes"`
	MaxMemory   int64       `json:"max_memory_bytes"` // 0: no limit
	Down        string      `json:"down,omitempty"`   // why the shard is down; empty if it is up
	Stalled     string      `json:"stalled,omitempty"`
	Behind      bool        `json:"behind"`
	Leaving     bool        `json:"leaving"`
	Nodes       []ShardNode `json:"nodes"`
}

// ShardNode is a node of a shard.
type ShardNode struct {
	Name        string   `json:"name"`
	Role        string   `json:"role"`
	RaftAddr    string   `json:"raft_addr"`
	ClientAddrs []string `json:"client_addrs"`
}

// Has reports whether there is a shard with that ID.
func (all Shards) Has(id int) bool {
	return slices.ContainsFunc(all, func(s Shard) bool { return s.ID == int64(id) })
}

// Moving reports whether a rebalance or a shard removal is in progress.
func (all Shards) Moving() bool {
	return slices.ContainsFunc(all, func(s Shard) bool { return s.Planned != s.Slots || s.Leaving })
}

// Problems returns one sentence for each problem of the shards.
func (all Shards) Problems() (problems []string) {
	if !slices.ContainsFunc(all, func(s Shard) bool { return s.Self }) {
		problems = append(problems, "The shard of this node has been removed: stop its nodes")
	}
	for _, s := range all {
		if s.Down != "" {
			problems = append(problems, fmt.Sprintf("Shard %d is down: %s", s.ID, s.Down))
		} else if s.Behind {
			problems = append(problems, fmt.Sprintf("Shard %d is behind: it lacks a change of the policies, network overrides or scripts", s.ID))
		}
		if s.Stalled != "" {
			problems = append(problems, fmt.Sprintf("The slots of shard %d do not move: %s", s.ID, s.Stalled))
		}
	}
	return problems
}

func formatSlots(now, planned int64) string {
	if planned != now {
		return fmt.Sprintf("%d -> %d", now, planned)
	}
	return strconv.FormatInt(now, 10)
}

func formatMemory(used, maxBytes int64) string {
	if maxBytes > 0 {
		return health.MiB(used) + " of " + health.MiB(maxBytes)
	}
	return health.MiB(used)
}

func shardState(down, stalled string, behind, leaving bool) string {
	switch {
	case down != "":
		return "DOWN"
	case stalled != "":
		return "STALLED"
	case behind:
		return "BEHIND"
	case leaving:
		return "leaving"
	}
	return "up"
}

// Shards writes a row for each shard, and what is wrong or left to do.
func (p *Printer) Shards(all Shards) {
	w := tabwriter.NewWriter(p.W, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SHARD\tSTATE\tSLOTS\tKEYS\tMEMORY\tNODES")
	for _, s := range all {
		keys, memory := "?", "?"
		if s.Keys >= 0 {
			keys, memory = strconv.FormatInt(s.Keys, 10), formatMemory(s.MemoryBytes, s.MaxMemory)
		}
		var nodes []string
		for _, n := range s.Nodes {
			text := n.Name
			if len(n.ClientAddrs) > 0 {
				text += " " + n.ClientAddrs[0]
			}
			if n.Role != "voter" {
				text += " (" + n.Role + ")"
			}
			nodes = append(nodes, text)
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\n", s.ID, shardState(s.Down, s.Stalled, s.Behind, s.Leaving),
			formatSlots(s.Slots, s.Planned), keys, memory, input.Printable(strings.Join(nodes, ", ")))
	}
	_ = w.Flush() // write errors are ignored, as in printLine
	for _, problem := range all.Problems() {
		p.printLine("PROBLEM  %s", input.Printable(problem))
	}
	leaving := slices.IndexFunc(all, func(s Shard) bool { return s.Leaving })
	switch {
	case leaving >= 0:
		p.printLine("A shard is being removed. To wait for that: stint shards remove %d%s", all[leaving].ID, p.Reach)
	case all.Moving():
		p.printLine("Slots are moving. To wait for that: stint shards rebalance%s", p.Reach)
	case slices.ContainsFunc(all, func(s Shard) bool { return s.Slots == 0 }):
		p.printLine("A shard has no slots. To give it its share: stint shards rebalance%s", p.Reach)
	}
}

// Added writes that the cluster at addr has become a shard. If again is set, it already was a shard and has been
// reconnected.
func (p *Printer) Added(addr string, id int64, again bool) {
	if again {
		p.printLine("The cluster at %s is connected as shard %d.", input.Printable(addr), id)
		return
	}
	p.printLine("The cluster at %s is shard %d, and has no slots yet. To give it its share: stint shards rebalance%s", input.Printable(addr), id, p.Reach)
}

// Stopped writes the result of `stint shards rebalance --stop`. The argument says whether a rebalance was running.
func (p *Printer) Stopped(was bool) {
	if was {
		p.printLine("Stopped. Slots that have moved stay where they are. To spread them evenly: stint shards rebalance%s", p.Reach)
	} else {
		p.printLine("No slots are moving.")
	}
}

// shardRows returns the lines of `stint status` about the shards, if there are any.
func (r *Status) shardRows() (rows []string) {
	for _, s := range r.Info.Shards() {
		name := fmt.Sprint(s.ID)
		if s.Self {
			name += " (this node's)"
		}
		leader := ""
		for _, n := range s.Nodes {
			if n["role"] == "leader" && s.Down == "" {
				leader = strings.TrimSpace(n["node"] + " " + n["clients"])
			}
		}
		rows = append(rows, fmt.Sprintf("%s: %s, slots %s, memory %s, nodes %d, leader %s", name, shardState(s.Down, s.Stalled, s.Behind, s.Leaving),
			formatSlots(s.Slots, s.Planned), formatMemory(s.Memory, s.MaxMemory), len(s.Nodes), cmp.Or(leader, "not known")))
	}
	return rows
}
