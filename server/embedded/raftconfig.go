package embedded

import (
	"cmp"
	"net"
	"regexp"
	"slices"
	"time"

	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/input"
)

// Bounds of --election-timeout and --decision-timeout.
const (
	minElection = 100 * time.Millisecond // with a shorter timeout, a brief machine pause would trigger an election
	minDecision = 10 * time.Millisecond
	maxRaftTime = time.Minute
)

var nodeName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// isClustered reports whether this node has a Raft port, and so can have peers.
func (c *Config) isClustered() bool { return c.Raft.Addr != "" }

// advertisedRaftAddr is the address at which other nodes reach this one.
func (c *Config) advertisedRaftAddr() string {
	if c.Raft.Advertise != "" {
		return c.Raft.Advertise
	}
	return c.Raft.Addr
}

// checkRaft validates the cluster options: required options must be set, and cluster-only options need --raft-addr.
func (c *Config) checkRaft() error {
	if err := cmp.Or(checkDurationRange("election-timeout", c.Raft.ElectionTimeout, minElection, maxRaftTime), checkDurationRange("decision-timeout", c.DecisionTimeout, minDecision, maxRaftTime)); err != nil {
		return err
	}
	if !c.isClustered() {
		for _, o := range []struct {
			flag  string
			given bool
		}{
			{"node-id", c.Raft.NodeID != ""}, {"raft-advertise", c.Raft.Advertise != ""}, {"join", len(c.Raft.Join) > 0},
			{"bootstrap-expect", c.Raft.BootstrapExpect != 0}, {"members", c.Raft.MembersFile != ""}, {"raft-tls-cert", c.Raft.TLSCert != ""},
			{"raft-tls-key", c.Raft.TLSKey != ""}, {"raft-tls-ca", c.Raft.TLSCA != ""}, {"await-shard", c.Raft.AwaitShard},
			{"await-restore", c.Raft.AwaitRestore},
		} {
			if o.given {
				return optionErrorf(o.flag, "this option applies only to a cluster: give --raft-addr too")
			}
		}
		return nil
	}
	if c.Durability != DurabilityStrict {
		return optionErrorf("durability", "%q is not supported in a cluster: want strict", c.Durability)
	}
	if !nodeName.MatchString(c.Raft.NodeID) {
		if c.Raft.NodeID == "" {
			return optionErrorf("node-id", "a node of a cluster needs a name, like n1")
		}
		return optionErrorf("node-id", "%.80q is not a valid node ID: want 1 to 64 letters, digits, - or _", c.Raft.NodeID)
	}
	if err := input.CheckHostPort(c.Raft.Addr); err != nil {
		return optionErrorf("raft-addr", "%v", err)
	}
	if err := input.CheckHostPort(c.advertisedRaftAddr()); err != nil {
		return optionErrorf("raft-advertise", "%v", err)
	}
	host, port, _ := net.SplitHostPort(c.advertisedRaftAddr())
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		return optionErrorf("raft-advertise", "%s is a wildcard address, which other nodes cannot connect to: give the address at which they reach this node", c.advertisedRaftAddr())
	}
	if port == "0" {
		return optionErrorf("raft-advertise", "other nodes cannot connect to port 0: give a fixed port")
	}
	for _, a := range c.Raft.Join {
		if err := input.CheckHostPort(a); err != nil {
			return optionErrorf("join", "%v", err)
		}
	}
	if err := c.checkMembersFile(); err != nil {
		return err
	}
	// Skip the bootstrap checks on a node that has a Raft log. It will not bootstrap again, and its address may
	// have changed since.
	if contents, _ := persist.ScanDir(c.Dir); c.Raft.BootstrapExpect != 0 && !contents.RaftLog {
		n := c.Raft.BootstrapExpect
		list := slices.Clone(c.Raft.Join)
		slices.Sort(list)
		if len(slices.Compact(list)) != n {
			return optionErrorf("bootstrap-expect", "%d nodes are expected, and --join lists %d: want the same number, each address once", n, len(slices.Compact(list)))
		}
		if !slices.Contains(c.Raft.Join, c.advertisedRaftAddr()) {
			return optionErrorf("join", "this node's own address %s is not in the list: add it to bootstrap a new cluster; to join an existing cluster, leave --bootstrap-expect out", c.advertisedRaftAddr())
		}
	}
	files := 0
	for _, f := range []string{c.Raft.TLSCert, c.Raft.TLSKey, c.Raft.TLSCA} {
		if f != "" {
			files++
		}
	}
	if files != 0 && files != 3 {
		return optionErrorf("raft-tls-cert", "--raft-tls-cert, --raft-tls-key and --raft-tls-ca belong together: give all or none")
	}
	listens, _, _ := net.SplitHostPort(c.Raft.Addr)
	if files == 0 && !c.Raft.Insecure && !isLoopback(listens) {
		return optionErrorf("raft-addr", "%s can be reached by other machines, and the Raft port has no password: give --raft-tls-cert, --raft-tls-key and --raft-tls-ca, or --raft-insecure if the network is safe", c.Raft.Addr)
	}
	return nil
}
