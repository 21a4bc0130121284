package health

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/slot"
)

// Shard is the status of one shard, as reported by INFO.
type Shard struct {
	ID                int
	Self              bool // the node that returned this INFO belongs to the shard
	Slots, Planned    int64
	Memory, MaxMemory int64  // bytes
	Forecast          int64  // expected memory use in bytes, once the usage histories hold all their periods
	Down, Stalled     string // the reason why the shard is down or stalled; empty if it is not
	Behind, Leaving   bool
	Nodes             []Node
}

// Shards returns all shards, or nil if no shard was ever added.
func (i Info) Shards() (shards []Shard) {
	for word := range strings.SplitSeq(i["shard_ids"], ",") {
		id, err := strconv.Atoi(word)
		if err != nil {
			continue
		}
		name := "shard" + word
		f := Info(parseKeyValuePairs(i[name]))
		shards = append(shards, Shard{
			ID: id, Self: word == i["shard_id"], Slots: f.Number("slots"), Planned: f.Number("planned"),
			Memory: f.Number("used_memory"), MaxMemory: f.Number("maxmemory"), Behind: f["behind"] == "1", Leaving: f["leaving"] == "1",
			Forecast: f.Number("used_memory_forecast"),
			Down:     i[name+"_why_down"], Stalled: i[name+"_why_stalled"], Nodes: i.parseNumberedEntries(name + "_server"),
		})
	}
	return shards
}

// ShardOf returns a function that maps a stored key to the ID of the shard that owns it, or to 0 without shards.
func (i Info) ShardOf() func(key string) int {
	owner := make([]int, slot.Count)
	for _, s := range i.Shards() {
		for run := range strings.SplitSeq(i[fmt.Sprintf("shard%d_slots", s.ID)], ",") {
			var first, last uint16
			if _, err := fmt.Sscanf(run, "%d-%d", &first, &last); err != nil {
				continue
			}
			for n := first; n <= min(last, slot.Count-1); n++ {
				owner[n] = s.ID
			}
		}
	}
	return func(key string) int { return owner[slot.Of([]byte(key))] }
}

func (c *checker) checkShards() {
	switch {
	case c.Info["shard_awaited"] == "1":
		c.addCritical("shard_awaited", "This cluster waits to become a shard", "it serves no checks until it is added and has copied the policies from shard 1: run stint shards add against an existing shard")
	case c.Info["shard_removed"] == "1":
		c.addCritical("shard_removed", "The shard of this node has been removed", "point its clients at the other shards, and stop its nodes")
		return
	}
	for _, s := range c.Shards() {
		name := fmt.Sprint("Shard ", s.ID)
		if s.Stalled != "" {
			c.addWarning("rebalance", fmt.Sprintf("The slots of shard %d do not move", s.ID), "%s. The rebalance keeps trying; stint shards rebalance --stop ends it", strings.TrimSuffix(s.Stalled, "."))
		}
		switch {
		case s.Down != "" && s.Self && c.Info["raft_serving"] == "0": // already reported by checkCluster
		case s.Down != "":
			c.addCritical("shard", name+" is down", "%s. Its keys, in %d of %d slots, get their failure mode", strings.TrimSuffix(s.Down, "."), s.Slots, slot.Count)
		case s.Behind:
			c.addWarning("catalog", name+" is behind", "the shard lacks the latest change to the policies, network overrides or scripts: check that it can reach shard 1")
		}
		if s.Self || s.Down != "" {
			continue // other checks cover this node's own shard, and a shard that is down has no current stats
		}
		if s.MaxMemory > 0 && s.Memory > s.MaxMemory/100*fullPercent {
			c.addWarning("memory", fmt.Sprintf("The memory of shard %d is nearly full", s.ID), "%s of %s are used. When it is full, its new keys get the error OOM: raise its --max-memory, or add a shard", MiB(s.Memory), MiB(s.MaxMemory))
		}
		c.checkMemoryForecast(fmt.Sprintf("The usage histories of shard %d", s.ID), s.Memory, s.Forecast, s.MaxMemory)
		for _, n := range s.Nodes {
			if n["alive"] != "unknown" {
				c.checkNode(fmt.Sprintf("Node %s of shard %d", n["node"], s.ID), n)
			}
			c.checkRaftCertificate(fmt.Sprintf("%s of shard %d", n["node"], s.ID), Info(n).Number("certificate_valid_until"))
		}
	}
}
