//go:build (integration || packages) && unix && !race

// Package conformance checks that all front ends enforce a limit alike: on a single node and through a follower.
// Start with table_test.go, for two limits under a failure with failure_table_test.go, and for tiers and grants with
// plans_test.go. The nodes are simulated.
// The tag integration adds a cluster, shards, and the real binary.
package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// now is where the clocks of all limits are stopped, so nothing refills or rolls over. It must be in the future,
// because the mode local goes by the wall clock if that is later.
var now = time.Date(2100, time.January, 15, 12, 30, 0, 0, time.UTC).UnixNano()

// topology is a number of nodes, which form one cluster or are a shard each.
type topology struct {
	size    int
	sharded bool
	process bool // real instead of simulated
	stale   bool // --stale-denials
	lossy   bool // each Raft port is behind a lossyProxy
}

func (on topology) replicated() bool { return on.size > 1 && !on.sharded }

// topologies are named after what clients connect to.
var topologies = map[string]topology{"single": {size: 1}}

// files is the configuration of all nodes.
type files struct {
	policies, rules []string          // entries in YAML's flow style
	domains         map[string]string // Envoy's descriptors
	users           string            // the ACL file, if any
}

// deployment is a single node or a cluster, with a client of that node or of a follower.
type deployment struct {
	*client
	topology
	t       *testing.T
	cluster *harness.Cluster
	dir     string // of the files
	nodes   harness.Group
	entry   *harness.Node
	version int // of the files
	proxies map[*harness.Node]*lossyProxy
}

// deploy starts the nodes and calls test, whose t cannot run subtests.
func (on topology) deploy(t *testing.T, f files, fail string, test func(t *testing.T, d *deployment)) {
	run := func(t *testing.T, c *harness.Cluster) {
		d := &deployment{topology: on, t: t, cluster: c, dir: testnet.TempDir(t)}
		switch {
		case on.sharded:
			for i := range on.size {
				c.AddGroup(fmt.Sprint("s", i+1, "n"), 1)
			}
		case on.replicated():
			c.AddGroup("n", on.size)
		default:
			c.Add("single")
		}
		d.nodes = c.Nodes
		for _, n := range d.nodes {
			cfg := &n.Config
			cfg.HTTPAddr, cfg.DebugClock, cfg.Fail = c.Addr(), &now, embedded.FailMode(fail)
			cfg.Raft.StaleDenials = on.stale
			cfg.PoliciesFile, cfg.RulesFile, cfg.EnvoyRulesPath = d.path("policies.yaml"), d.path("rules.yaml"), d.path("envoy")
			if f.users != "" {
				cfg.ACLFile = d.path("users.acl")
			}
		}
		if on.lossy {
			d.addProxies()
		}
		d.start(f)
		if on.sharded {
			d.addShards()
		}
		test(t, d)
	}
	if on.process {
		run(t, harness.DirectProcesses(t))
	} else {
		harness.Simulate(t, run)
	}
}

// addShards adds the other nodes to the first, and spreads the slots.
func (d *deployment) addShards() {
	for i := 1; i < len(d.nodes); i++ {
		d.nodes[:1].AddShard(d.nodes[i : i+1])
	}
	d.cluster.Eventually("the slots are spread", func() bool {
		return harness.Fields(d.nodes[0].Must("SHARDS", "REBALANCE", "TOKEN", "test"))["done"] == int64(1)
	})
}

func (d *deployment) path(name string) string { return filepath.Join(d.dir, name) }

// write writes the files. The limit of the policy "version" tells when the store has taken them over.
func (d *deployment) write(f files) {
	d.version++
	put := func(name, format string, args ...any) {
		must(d.t, os.WriteFile(d.path(name), fmt.Appendf(nil, format, args...), 0o600))
	}
	put("policies.yaml", "policies:\n  version: {capacity: %d, rate: 1/s}\n  %s\n", d.version, strings.Join(f.policies, "\n  "))
	put("rules.yaml", "rules: [%s]\n", strings.Join(f.rules, ",\n  "))
	put("users.acl", "%s", f.users)
	must(d.t, os.MkdirAll(d.path("envoy"), 0o700))
	for domain, descriptors := range f.domains {
		put("envoy/"+domain+".yaml", "domain: %s\ndescriptors: [%s]\n", domain, descriptors)
	}
}

func (d *deployment) start(f files) {
	d.write(f)
	d.nodes.Start()
	if d.size > 1 {
		d.nodes.AwaitReady()
	}
	d.awaitPolicies()
	d.entry = d.nodes[len(d.nodes)-1]
	if d.replicated() {
		d.entry = d.nodes.Without(d.nodes.AwaitLeader())[0]
	}
	d.awaitReplication() // the leader has answered awaitPolicies, but the follower applies its own copy of the rules
	d.client = connect(d.t, d.cluster, d.entry)
}

// tags has a hash tag of each shard.
func (d *deployment) tags() []string {
	if d.sharded {
		return []string{"{b}", "{c}", "{a}"} // slots 3300, 7365 and 15495
	}
	return []string{"{a}"}
}

func (d *deployment) awaitPolicies() {
	for _, n := range d.nodes {
		for _, tag := range d.tags() {
			d.cluster.Eventually("the policies of the file are in use", func() bool {
				reply, _ := n.Do("LIMIT", "version", tag, "PEEK")
				decision, ok := reply.([]any)
				return ok && decision[1] == int64(d.version) && decision[5] == "ok"
			})
		}
	}
}

// awaitReplication waits until the follower has applied all that was acknowledged.
func (d *deployment) awaitReplication() {
	if !d.replicated() {
		return
	}
	applied := func(n *harness.Node) int64 { return n.Info("RAFT", "INFO").Int("applied_index") }
	for _, n := range d.nodes {
		want := applied(n)
		d.cluster.Eventually("the follower has caught up", func() bool { return applied(d.entry) >= want })
	}
}

func (d *deployment) reload(f files) {
	d.write(f)
	for _, n := range d.nodes {
		reloads := func() int { return strings.Count(n.Log(), ": the rules are read again") }
		want := reloads() + 2 // --rules and --envoy-rules
		n.Reload()
		d.cluster.Eventually("the rules are reloaded", func() bool { return reloads() == want })
	}
	d.awaitPolicies()
	d.awaitReplication()
}

func (d *deployment) restart(f files) {
	d.close()
	for _, n := range d.nodes {
		if len(d.nodes) == 1 {
			n.Kill() // the journal must have the decisions of every front end
		} else {
			n.Stop()
		}
	}
	d.start(f)
}

// fresh is a key that full memory has no room for. A shorter one could take a free slot beside keys of its size.
var fresh = strings.Repeat("n", 100)

// fillMemory sets the memory limit below what is in use.
func (d *deployment) fillMemory() {
	for _, tag := range d.tags() {
		for _, key := range []string{"ballast-1", "ballast-2"} {
			d.entry.Must("SET", tag+key, strings.Repeat("x", 600<<10))
		}
	}
	d.awaitReplication()
	d.setMaxMemory("1mb")
}

func (d *deployment) setMaxMemory(size string) {
	for _, n := range d.nodes {
		n.Must("CONFIG", "SET", "maxmemory", size)
	}
}

// loseQuorum kills the other nodes, and returns when the follower no longer waits for an election.
func (d *deployment) loseQuorum() {
	// A follower needs the records of the rules, which the leader stores within a second. The time is virtual.
	time.Sleep(2 * time.Second)
	d.awaitReplication()
	for _, n := range d.nodes.Without(d.entry) {
		n.Kill()
	}
	d.awaitClusterDown("k")
}

func (d *deployment) awaitClusterDown(key string) {
	c := d.cluster.Conn(harness.Operator, d.entry.Addr())
	defer c.Close()
	d.cluster.Eventually("the node replies CLUSTERDOWN at once", func() bool {
		_, err := c.Do(250*time.Millisecond, "DEL", key)
		return err != nil && strings.HasPrefix(err.Error(), "CLUSTERDOWN")
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
