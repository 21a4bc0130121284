package discovery

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

const (
	errNoTopology = "CLUSTERDOWN this node knows no leader: ask another node"
	// SELECT accepts only database 0. A redirected command arrives on another connection, so it would be counted in
	// database 0 whichever database was selected.
	errSelect = "ERR SELECT is not allowed in cluster mode: use database 0, or the port of --addr"
)

// Client is one connection to the Cluster port. Only the goroutine of its session uses it.
type Client struct {
	cluster  *Cluster
	readOnly bool // set by READONLY: a follower does not redirect reads for its own shard
	routes   routingSnapshot
}

// NewClient returns the state of a new connection.
func (c *Cluster) NewClient() *Client { return &Client{cluster: c} }

// Run runs a connection command with the Redis Cluster behavior of this port.
func (cl *Client) Run(c *command.ConnCtx) {
	switch name := c.Cmd.FullName(); name {
	case "cluster":
		c.W.Error(command.ErrUnknownSub("cluster", c.Args[1]))
	case "cluster|slots":
		cl.replyWithTopology(c, (*topology).writeClusterSlots)
	case "cluster|shards":
		cl.replyWithTopology(c, (*topology).writeClusterShards)
	case "cluster|nodes":
		cl.replyWithTopology(c, (*topology).writeClusterNodes)
	case "cluster|info":
		cl.replyWithTopology(c, (*topology).writeClusterInfo)
	case "cluster|myid":
		c.W.BulkString(runID(cl.cluster.Node.status().ServerID))
	case "cluster|myshardid":
		status := cl.cluster.Node.status()
		c.W.BulkString(shardName(&status))
	case "cluster|keyslot":
		c.W.Int(int64(slot.Redis(c.Args[2])))
	case "asking":
		c.W.OK()
	case "readonly", "readwrite", "reset":
		cl.readOnly = name == "readonly"
		c.Cmd.Conn(c)
	case "select":
		if string(c.Args[1]) == "0" {
			c.W.OK()
		} else {
			c.W.Error(errSelect)
		}
	default:
		c.Cmd.Conn(c)
	}
}

// replyWithTopology builds the topology and passes it to write. If there is none, it replies with an error, which
// makes clients try another node.
func (cl *Client) replyWithTopology(c *command.ConnCtx, write func(*topology, *resp.Writer)) {
	if t, ok := cl.cluster.buildTopology(c.Conn.LocalAddr); ok {
		write(&t, &c.W)
	} else {
		c.W.Error(errNoTopology)
	}
}

func (e endpoint) portNumber() int {
	n, _ := strconv.Atoi(e.port) // already validated by parseEndpoint
	return n
}

// writeClusterSlots writes the reply to CLUSTER SLOTS. As in Redis, the reply is sorted by slot and omits replicas
// that are down.
func (t *topology) writeClusterSlots(w *resp.Writer) {
	var all []any
	for _, g := range t.groups {
		for _, r := range g.ranges {
			row := []any{r.first, r.last}
			for _, n := range g.nodes {
				if !n.down {
					row = append(row, []any{n.host, n.portNumber(), n.id, resp.Map{}})
				}
			}
			all = append(all, row)
		}
	}
	slices.SortFunc(all, func(a, b any) int { return a.([]any)[0].(int) - b.([]any)[0].(int) })
	w.Value(all)
}

func (t *topology) writeClusterShards(w *resp.Writer) {
	var all []any
	for _, g := range t.groups {
		var bounds, nodes []any
		for _, r := range g.ranges {
			bounds = append(bounds, r.first, r.last)
		}
		for i, n := range g.nodes {
			port, role, health := "port", "replica", "online"
			if n.tls {
				port = "tls-port"
			}
			if i == 0 {
				role = "master"
			}
			if n.down {
				health = "fail"
			}
			nodes = append(nodes, resp.Map{
				"id", n.id, port, n.portNumber(), "ip", n.host, "endpoint", n.host, "role", role, "replication-offset", 0, "health", health,
			})
		}
		all = append(all, resp.Map{"slots", bounds, "nodes", nodes})
	}
	w.Value(all)
}

// writeClusterNodes writes the reply to CLUSTER NODES. The cluster bus port is 0, because stint has no such bus.
// The shard ID serves as the config epoch, which in Redis is unique to each master.
func (t *topology) writeClusterNodes(w *resp.Writer) {
	var text []byte
	for _, g := range t.groups {
		for i, n := range g.nodes {
			flags, master, link := "slave", g.nodes[0].id, "connected"
			if i == 0 {
				flags, master = "master", "-"
			}
			if n.myself {
				flags = "myself," + flags
			}
			if n.down {
				flags, link = flags+",fail", "disconnected"
			}
			text = fmt.Appendf(text, "%s %s:%s@0 %s %s 0 0 %d %s", n.id, n.host, n.port, flags, master, g.id, link)
			if i == 0 {
				text = appendRanges(text, g.ranges)
			}
			text = append(text, '\n')
		}
	}
	w.Verbatim("txt", string(text))
}

func appendRanges(text []byte, ranges []slotRange) []byte {
	for _, r := range ranges {
		text = fmt.Appendf(text, " %d", r.first)
		if r.last > r.first {
			text = fmt.Appendf(text, "-%d", r.last)
		}
	}
	return text
}

// writeClusterInfo writes the reply to CLUSTER INFO. It reports cluster_state:ok even during an outage. Otherwise
// ioredis would stop sending commands, and failure modes could not apply.
func (t *topology) writeClusterInfo(w *resp.Writer) {
	known, size := 0, 0
	for _, g := range t.groups {
		known += len(g.nodes)
		size += min(len(g.ranges), 1)
	}
	w.Verbatim("txt", fmt.Sprintf("cluster_state:ok\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%[1]d\r\n"+
		"cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:%d\r\ncluster_size:%d\r\n"+
		"cluster_current_epoch:%d\r\ncluster_my_epoch:%d\r\n", slot.Count, known, size, t.groups[len(t.groups)-1].id, t.own.id))
}
