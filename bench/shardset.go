package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

// shardSet is a set of running shards, with three nodes each.
type shardSet []*server

// newShardDeployment returns a three-node cluster with ports for Redis Cluster clients and for metrics.
func (p program) newShardDeployment() deployment {
	s := p.newDeployment("strict", 3)
	plain := s.args
	s.args = func(i int, addrs []string) []string {
		return append(plain(i, addrs), "--cluster-addr", addrs[2*s.nodes+i], "--admin-addr", addrs[3*s.nodes+i])
	}
	return s
}

// flagValue is the value of a flag on the process's command line.
func (p *process) flagValue(name string) string { return p.args[slices.Index(p.args, name)+1] }

// withShards starts n shards and runs f. The first shard owns all slots. If n is 1, the set is a plain, unsharded
// cluster.
func withShards(ctx context.Context, dir string, p program, n int, f func(shardSet) error) error {
	var set shardSet
	for range n {
		s, err := startEmptyServers(ctx, dir, p.newShardDeployment())
		if err != nil {
			return err
		}
		defer s.kill()
		set = append(set, s)
	}
	set.firstShardLeader().loadScriptsAndPolicies()
	for _, s := range set[1:] {
		// Retry, because SHARDS ADD rejects a new cluster until all its nodes are voters.
		if err := retry(ctx, func() error {
			_, err := set.firstShardLeader().sendCommand("SHARDS", "ADD", s.nodes[0].flagValue("--raft-addr"))
			return err
		}); err != nil {
			return attachLogs(fmt.Errorf("SHARDS ADD: %w", err), set.nodes()...)
		}
	}
	return attachLogs(f(set), set.nodes()...)
}

// retry repeats f until it succeeds, for up to a minute.
func retry(ctx context.Context, f func() error) error {
	for deadline := time.Now().Add(time.Minute); ; {
		err := f()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

func (set shardSet) firstShardLeader() *process { return set[0].nodes[0] }

func (set shardSet) nodes() (all []*process) {
	for _, s := range set {
		all = append(all, s.nodes...)
	}
	return all
}

// rebalance spreads the slots evenly.
func (set shardSet) rebalance(ctx context.Context) error {
	for deadline := time.Now().Add(10 * time.Minute); len(set) > 1; {
		reply, err := redis.Values(set.firstShardLeader().sendCommand("SHARDS", "REBALANCE", "TOKEN", "bench"))
		if err != nil {
			return fmt.Errorf("SHARDS REBALANCE: %w", err)
		}
		for i := 0; i+1 < len(reply); i += 2 {
			if name, _ := redis.String(reply[i], nil); name == "done" && reply[i+1] == int64(1) {
				return nil
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the rebalance did not finish within 10 minutes; last reply: %s", reply)
		}
		if err := sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// slotMap maps each hash slot to the leader that serves it.
type slotMap [slotCount]*process

func (p *process) dialClusterPort() (redis.Conn, error) {
	return (&process{addr: p.flagValue("--cluster-addr")}).dial()
}

// readClusterSlots fills m from CLUSTER SLOTS, as a Redis Cluster client does.
func (m *slotMap) readClusterSlots(c redis.Conn, nodes []*process) error {
	ranges, err := redis.Values(c.Do("CLUSTER", "SLOTS"))
	if err != nil {
		return fmt.Errorf("CLUSTER SLOTS: %w", err)
	}
	for _, r := range ranges {
		var from, to, port int
		var primary []any
		var host string
		fields, _ := r.([]any)
		if _, err := redis.Scan(fields, &from, &to, &primary); err != nil {
			return fmt.Errorf("CLUSTER SLOTS: %w", err)
		}
		if _, err := redis.Scan(primary, &host, &port); err != nil {
			return fmt.Errorf("CLUSTER SLOTS: %w", err)
		}
		addr := fmt.Sprint(host, ":", port)
		i := slices.IndexFunc(nodes, func(p *process) bool { return p.flagValue("--cluster-addr") == addr })
		if i < 0 || from < 0 || to >= slotCount {
			return fmt.Errorf("CLUSTER SLOTS returned an invalid range or an unknown node: slots %d-%d on %s", from, to, addr)
		}
		for n := from; n <= to; n++ {
			m[n] = nodes[i]
		}
	}
	return nil
}

// awaitAgreedSlotMap waits until all nodes report the same complete slot map, and returns it.
func (set shardSet) awaitAgreedSlotMap(ctx context.Context) (*slotMap, error) {
	var first slotMap
	return &first, retry(ctx, func() error {
		for i, p := range set.nodes() {
			c, err := p.dialClusterPort()
			if err != nil {
				return err
			}
			var m slotMap
			if err := errors.Join(m.readClusterSlots(c, set.nodes()), c.Close()); err != nil {
				return err
			}
			if i == 0 {
				first = m
			}
			if m != first || slices.Contains(m[:], nil) {
				return errors.New("the nodes do not agree on an owner for each slot")
			}
		}
		return nil
	})
}

const slotCount = 16384

// slotOf returns the hash slot of key, after replacing # with number as package load does. It uses CRC-16/XMODEM
// like a Redis Cluster client, but does not support hash tags.
func slotOf(key string, number int64) (sum uint16) {
	for _, b := range []byte(strings.ReplaceAll(key, "#", fmt.Sprintf("%012d", number))) {
		sum ^= uint16(b) << 8
		for range 8 {
			sum = sum<<1 ^ sum>>15*0x1021
		}
	}
	return sum % slotCount
}

// sendOncePerKey sends command to each node in work, once for each of the node's key numbers. The s.conns
// connections are divided among the nodes.
func sendOncePerKey(ctx context.Context, command string, s loadShape, work map[*process][]int64) error {
	var all sync.WaitGroup
	failed := make(chan error, len(work))
	for p, numbers := range work {
		all.Go(func() {
			m, err := load.Run(ctx, load.Config{Addr: p.addr, Command: command, Conns: s.conns / len(work), Pipeline: s.depth, Keys: int64(len(numbers)), Numbers: numbers})
			if err == nil && (m.Refused != 0 || m.Requests != int64(len(numbers))) {
				err = fmt.Errorf("expected %d replies and no denials, got %d replies and %d denials", len(numbers), m.Requests, m.Refused)
			}
			if err != nil {
				failed <- err
			}
		})
	}
	all.Wait()
	close(failed)
	return <-failed
}

// resourceUsage holds the CPU time, memory and key count of a shardSet.
type resourceUsage struct {
	busiest, total float64 // CPU seconds
	keyMemory      float64 // bytes; the maximum over the nodes
	keys           int64   // total over all shards
}

// measureResourceUsage measures f, including the time in which the followers apply its writes.
func (set shardSet) measureResourceUsage(ctx context.Context, f func() error) (used resourceUsage, err error) {
	before, err := set.fetchInfoAfterCatchUp(ctx)
	if err == nil {
		err = f()
	}
	if err != nil {
		return used, err
	}
	after, err := set.fetchInfoAfterCatchUp(ctx)
	for p, info := range after {
		cpu := cpuSeconds(info) - cpuSeconds(before[p])
		used.busiest, used.total = max(used.busiest, cpu), used.total+cpu
		used.keyMemory = max(used.keyMemory, numericField(info, "used_memory"))
	}
	keys, errKeys := redis.Int64(set.firstShardLeader().sendCommand("DBSIZE"))
	used.keys = keys
	return used, cmp.Or(err, errKeys)
}

func cpuSeconds(info string) float64 {
	return numericField(info, "used_cpu_user") + numericField(info, "used_cpu_sys")
}

// fetchInfoAfterCatchUp waits until every node has as many keys as its leader, and returns each node's INFO.
func (set shardSet) fetchInfoAfterCatchUp(ctx context.Context) (map[*process]string, error) {
	all := map[*process]string{}
	for _, s := range set {
		for _, p := range s.nodes {
			if err := retry(ctx, func() (err error) {
				keys := func(p *process) string { keys, _, _ := strings.Cut(textField(all[p], "db0"), ","); return keys }
				all[p], err = p.fetchInfo()
				if err == nil && keys(p) != keys(s.nodes[0]) {
					return errors.New("a follower's key count differs from its leader's")
				}
				return err
			}); err != nil {
				return nil, err
			}
		}
		if !s.isLeader(s.nodes[0]) {
			return nil, errors.New("a shard's leader has changed: the machine is too busy")
		}
	}
	return all, nil
}
