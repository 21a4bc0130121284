package redisimport

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/slot"
)

// source is a Redis or Valkey, standalone or Cluster.
type source struct {
	*Options
	runID    string
	cluster  bool
	hasCell  bool     // it may run redis-cell
	fieldTTL bool     // it has HPTTL
	seeds    []string // addresses at which to ask for the topology
}

// node is a server whose keys are read.
type node struct {
	addr  string
	keys  map[int]int64 // by database
	state string        // changes with anything that lets a scan miss keys
}

func describeSource(o *Options) (*source, error) {
	s := &source{Options: o, seeds: []string{o.Source}}
	nc, err := o.DialSource(o.Source)
	if err != nil {
		return nil, err
	}
	c := newConn("the source", nc, o.Timeout)
	defer c.close()
	info, err := c.info()
	if err != nil {
		return nil, err
	}
	s.runID, s.cluster = info["run_id"], info["cluster_enabled"] == "1"
	switch {
	case info["redis_mode"] == "sentinel" || info["server_mode"] == "sentinel":
		return nil, errors.New("the source is a Sentinel: give the address of its master or of a replica")
	case s.cluster && o.DB > 0:
		return nil, fmt.Errorf("the source is a Redis Cluster: leave database %d out of its URL", o.DB)
	}
	c.queue("COMMAND", "INFO", "cl.throttle")
	c.queue("COMMAND", "INFO", "hpttl")
	replies, err := c.flush()
	if err != nil {
		return nil, err
	}
	mayHave := func(i int) bool { return len(replies[i].Items) != 1 || replies[i].Items[0].Kind != '_' }
	s.hasCell, s.fieldTTL = mayHave(0), mayHave(1)
	return s, nil
}

// connect reaches a node after the source was reached once, so a failure may be a restart or a failover.
func (s *source) connect(addr string) (*conn, error) {
	nc, err := s.DialSource(addr)
	if err != nil {
		return nil, transient{err}
	}
	return newConn("the source at "+addr, nc, s.Timeout), nil
}

// topology returns the nodes that have all keys between them. It fails while slots are moving.
func (s *source) topology() ([]node, error) {
	addrs := []string{s.Source}
	if s.cluster {
		var err error
		if addrs, err = s.masters(); err != nil {
			return nil, err
		}
	}
	nodes := make([]node, len(addrs))
	var covered slot.Set
	for i, addr := range addrs {
		var err error
		nodes[i], err = s.describe(addr, &covered)
		if err != nil {
			return nil, err
		}
	}
	if s.cluster && covered.Len() != slot.Count {
		return nil, transient{fmt.Errorf("the masters of the source have only %d of %d slots", covered.Len(), slot.Count)}
	}
	return nodes, nil
}

// unchangedSince returns a transient error if a key may have moved, and so escaped the scans of both its nodes.
func (s *source) unchangedSince(before []node) error {
	now, err := s.topology()
	if err == nil && !slices.EqualFunc(before, now, func(a, b node) bool { return a.addr == b.addr && a.state == b.state }) {
		err = transient{errors.New("the source had a restart, a failover or a resharding during the import")}
	}
	return err
}

// masters returns the sorted addresses of a cluster's masters, from the first seed that responds.
func (s *source) masters() (addrs []string, err error) {
	for _, seed := range s.seeds {
		var c *conn
		if c, err = s.connect(seed); err != nil {
			continue
		}
		ranges, failed := c.do("CLUSTER", "SLOTS")
		c.close()
		if failed != nil {
			err = failed
			continue
		}
		for _, r := range ranges.Items {
			for i, n := range r.Items[min(2, len(r.Items)):] {
				if len(n.Items) < 2 {
					continue
				}
				seedHost, _, _ := net.SplitHostPort(seed) // for a node that does not know its own
				addr := net.JoinHostPort(cmp.Or(n.Items[0].Text, seedHost), n.Items[1].Text)
				if i == 0 {
					addrs = append(addrs, addr)
				}
				if !slices.Contains(s.seeds, addr) {
					s.seeds = append(s.seeds, addr)
				}
			}
		}
		slices.Sort(addrs)
		return slices.Compact(addrs), nil
	}
	return nil, err
}

// describe asks a node about itself, and adds its slots to covered.
func (s *source) describe(addr string, covered *slot.Set) (node, error) {
	n := node{addr: addr, keys: map[int]int64{}}
	c, err := s.connect(addr)
	if err != nil {
		return n, err
	}
	defer c.close()
	info, err := c.info()
	if err != nil {
		return n, err
	}
	if info["master_link_status"] == "down" {
		return n, transient{fmt.Errorf("%s is a replica that is not in sync with its master", c.name)}
	}
	for name, value := range info {
		if digits, ok := strings.CutPrefix(name, "db"); ok {
			if db, err := strconv.Atoi(digits); err == nil && (s.DB == AllDatabases || db == s.DB) {
				count, _, _ := strings.Cut(strings.TrimPrefix(value, "keys="), ",")
				n.keys[db] = number(count)
			}
		}
	}
	n.state = info["run_id"] + " " + info["role"] + " " + info["master_replid"]
	if !s.cluster {
		return n, nil
	}
	// Only a node's own line shows the slots that it is migrating, and it does not lag as gossip does.
	lines, err := c.do("CLUSTER", "NODES")
	for line := range strings.Lines(lines.Text) {
		const flags, epoch, slots = 2, 6, 8
		fields := strings.Fields(line)
		if len(fields) < slots || !strings.Contains(fields[flags], "myself") {
			continue
		}
		n.state += fmt.Sprint(" ", fields[epoch], fields[slots:])
		for _, span := range fields[slots:] {
			if span[0] == '[' {
				return n, transient{errors.New("the source is resharding: let that end, or close its open slots with redis-cli --cluster fix")}
			}
			first, last, _ := strings.Cut(span, "-")
			for at := max(number(first), 0); at <= min(number(cmp.Or(last, first)), slot.Count-1); at++ {
				covered.Add(uint16(at))
			}
		}
	}
	return n, err
}
