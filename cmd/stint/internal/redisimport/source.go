package redisimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/slot"
)

// source is the Redis or Valkey to import from, standalone or Cluster. Managed services lack, rename or deny many
// commands, so the import requires few: SCAN, TYPE, PTTL and the commands that read a value. A cluster also needs
// CLUSTER SLOTS, and databases other than 0 need SELECT.
type source struct {
	*Options
	runID    string
	cluster  bool
	fieldTTL bool     // the source may support HPTTL
	seeds    []string // addresses at which to ask for the topology

	noInfo, noMemoryUsage, noTransactions bool // the source has rejected INFO, MEMORY USAGE, or reads in MULTI

	warnings []string // warnings that keys may have been missed because a command is unavailable
}

// node is a server whose keys are read.
type node struct {
	addr  string
	keys  map[int]int64 // number of keys in each database
	state string        // run ID, role, slots and so on; if these change, a scan may have missed keys

	claimsEmpty bool // the keyspace section of INFO lists no databases; a proxy may report that even if it has keys
}

func probeSource(o *Options) (*source, error) {
	s := &source{Options: o, seeds: []string{o.Source}}
	nc, err := o.DialSource(o.Source)
	if err != nil {
		return nil, err
	}
	c := newConn("the source", nc, o.Timeout)
	defer c.close()
	info, rejection := c.fetchInfo()
	s.noInfo = rejection != nil
	if s.noInfo && !isErrorReply(rejection) {
		return nil, rejection
	}
	if info["redis_mode"] == "sentinel" || info["server_mode"] == "sentinel" {
		return nil, errors.New("the source is a Sentinel: give the address of its master or of a replica")
	}
	c.Queue("COMMAND", "INFO", "hpttl")
	replies, err := c.flush()
	if err != nil {
		return nil, cmp.Or(rejection, err) // prefer INFO's error: a server that rejects a client gives the reason, then closes the connection
	}
	if errorCode(replies[0]) == "NOAUTH" {
		return nil, c.replyError(replies[0])
	}
	s.runID = info["run_id"]
	s.fieldTTL = len(replies[0].Items) != 1 || replies[0].Items[0].Kind != '_'
	s.cluster, err = s.detectCluster(c, info["cluster_enabled"])
	switch {
	case err != nil:
		return nil, err
	case s.cluster && o.DB > 0:
		return nil, fmt.Errorf("the source is a Redis Cluster: leave database %d out of its URL", o.DB)
	case !s.cluster && o.MoreHosts:
		return nil, errors.New("the URL names several hosts, and the first is not a node of a Redis Cluster: import each host with a URL of its own")
	}
	return s, nil
}

// slotProbes is how many keys are probed to test whether a node serves all hash slots. A node with half of the
// slots passes with a probability of 2^-64.
const slotProbes = 64

// detectCluster reports whether the source is a Redis Cluster whose masters must each be scanned. The enabled
// argument is INFO's cluster_enabled field, or "" if unknown. An undetected cluster would lose keys silently,
// because a scan of one node looks complete.
func (s *source) detectCluster(c *conn, enabled string) (bool, error) {
	if enabled == "0" {
		return false, nil
	}
	_, rejection := c.do("CLUSTER", "SLOTS")
	if !isErrorReply(rejection) {
		return rejection == nil, rejection
	}
	for i := range slotProbes {
		c.Queue("PTTL", importKeyPrefix+formatInt(i))
	}
	_, err := c.flushAndCheck()
	switch {
	case errors.Is(err, errRedirected), isErrorReply(err) && enabled == "1":
		return false, fmt.Errorf("the source is a Redis Cluster, but listing its masters with CLUSTER SLOTS failed: %s", rejection.Error())
	case isErrorReply(err):
		s.addWarning("The source does not say whether it is a Redis Cluster. If it is, only this node was read: allow INFO and CLUSTER SLOTS.")
		return false, nil
	}
	return false, err
}

func (s *source) addWarning(text string) {
	if !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

// connect dials a node of the source. Errors are transient: the source has been reached before, so the cause may be
// a restart or a failover.
func (s *source) connect(addr string) (*conn, error) {
	nc, err := s.DialSource(addr)
	if err != nil {
		return nil, transientError{err}
	}
	return newConn("the source at "+addr, nc, s.Timeout), nil
}

func (s *source) connectDatabase(addr string, db int) (*conn, error) {
	c, err := s.connect(addr)
	if err != nil || db == 0 {
		return c, err
	}
	if _, err := c.do("SELECT", formatInt(db)); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// fetchTopology returns the nodes that together hold all keys. It fails while slots are migrating.
func (s *source) fetchTopology() (nodes []node, err error) {
	masters := map[string][]string{s.Source: nil}
	if s.cluster {
		masters, err = s.fetchMasterSlots()
		if err != nil {
			return nil, err
		}
	}
	var covered slot.Set
	for _, addr := range slices.Sorted(maps.Keys(masters)) {
		n, err := s.probeNode(addr, masters[addr], &covered)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	if s.cluster && covered.Len() != slot.Count {
		return nil, transientError{fmt.Errorf("the masters of the source have only %d of %d slots", covered.Len(), slot.Count)}
	}
	return nodes, nil
}

// checkTopologyUnchanged returns a transientError if the topology differs from before. A key may then have moved
// between two nodes, and been missed by both scans.
func (s *source) checkTopologyUnchanged(before []node) error {
	now, err := s.fetchTopology()
	if err == nil && !slices.EqualFunc(before, now, func(a, b node) bool { return a.addr == b.addr && a.state == b.state }) {
		err = transientError{errors.New("the source had a restart, a failover or a resharding during the import")}
	}
	return err
}

// fetchMasterSlots returns each master's slot ranges, such as "0-8191", keyed by address. It uses the first seed
// node that responds.
func (s *source) fetchMasterSlots() (spans map[string][]string, err error) {
	spans = map[string][]string{}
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
				seedHost, _, _ := net.SplitHostPort(seed) // the fallback for a node that does not know its own host
				addr := net.JoinHostPort(cmp.Or(n.Items[0].Text, seedHost), n.Items[1].Text)
				if i == 0 {
					spans[addr] = append(spans[addr], r.Items[0].Text+"-"+r.Items[1].Text)
				}
				if !slices.Contains(s.seeds, addr) {
					s.seeds = append(s.seeds, addr)
				}
			}
		}
		return spans, nil
	}
	return nil, err
}

// probeNode reads a node's databases and state, and adds the node's slots to the covered set. The spans argument
// holds the node's slot ranges from CLUSTER SLOTS, which are used if CLUSTER NODES is unavailable.
func (s *source) probeNode(addr string, spans []string, covered *slot.Set) (node, error) {
	n := node{addr: addr}
	c, err := s.connect(addr)
	if err != nil {
		return n, err
	}
	defer c.close()
	var info map[string]string
	if !s.noInfo {
		info, err = c.fetchInfo()
		if err != nil {
			return n, err
		}
	}
	if info["master_link_status"] == "down" {
		return n, transientError{fmt.Errorf("%s is a replica that is not in sync with its master", c.name)}
	}
	n.keys, n.claimsEmpty = s.selectDatabases(info)
	n.state = info["run_id"] + " " + info["role"] + " " + info["master_replid"]
	if !s.cluster {
		return n, nil
	}
	// In CLUSTER NODES, only the node's own line shows the slots that it is migrating. That line is also current,
	// while the others lag behind with gossip.
	lines, err := c.do("CLUSTER", "NODES")
	if err != nil && !isErrorReply(err) {
		return n, err
	}
	epoch, own, found := parseMyselfLine(lines.Text)
	if found {
		spans = own
	} else {
		s.addWarning("The source does not describe itself in CLUSTER NODES. If it was resharding, keys may be missing: import again afterwards.")
	}
	slices.Sort(spans)
	n.state += fmt.Sprint(" ", epoch, spans)
	for _, span := range spans {
		if span[0] == '[' {
			return n, transientError{errors.New("the source is resharding: wait for it to finish, or close its open slots with redis-cli --cluster fix")}
		}
		first, last, _ := strings.Cut(span, "-")
		for at := max(parseIntOrZero(first), 0); at <= min(parseIntOrZero(cmp.Or(last, first)), slot.Count-1); at++ {
			covered.Add(uint16(at))
		}
	}
	return n, nil
}

// parseMyselfLine returns the epoch and the slots of the node that has replied to CLUSTER NODES.
func parseMyselfLine(nodes string) (epoch string, spans []string, found bool) {
	const flagsField, epochField, slotsField = 2, 6, 8
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line)
		if len(fields) >= slotsField && strings.Contains(fields[flagsField], "myself") {
			return fields[epochField], fields[slotsField:], true
		}
	}
	return "", nil, false
}

// selectDatabases returns the databases to scan, with their numbers of keys if INFO has them.
//
// Databases that INFO does not list are not probed, because a proxy may accept SELECT and ignore it.
func (s *source) selectDatabases(info map[string]string) (keys map[int]int64, claimsEmpty bool) {
	keys = map[int]int64{}
	for name, value := range info {
		digits, named := strings.CutPrefix(name, "db")
		db, err := strconv.Atoi(digits)
		if named && err == nil {
			count, _, _ := strings.Cut(strings.TrimPrefix(value, "keys="), ",")
			keys[db] = parseIntOrZero(count)
		}
	}
	_, hasSection := info["# Keyspace"]
	switch {
	case s.DB != AllDatabases:
		return map[int]int64{s.DB: keys[s.DB]}, false
	case len(keys) > 0:
		return keys, false
	case !s.cluster && !hasSection:
		s.addWarning(unlistedDatabases)
	}
	return map[int]int64{0: 0}, !s.cluster && hasSection
}

const unlistedDatabases = "The source lists no databases in INFO, so only database 0 was read. For another one, end the URL with its number, as in /1."
