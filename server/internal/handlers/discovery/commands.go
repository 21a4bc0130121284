package discovery

import (
	"fmt"
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

const (
	errNoMaster = "ERR No such master with that name"
	errNoLeader = "IDONTKNOW this node knows no leader: ask another sentinel"
	errNoPort   = "ERR this server has no TCP address, which Sentinel clients need: add one to --addr"
)

// Commands returns the definition of the SENTINEL command.
func (s *Sentinel) Commands() []command.Command {
	named := func(name, summary string, run func(*command.ConnCtx)) command.Command {
		return command.Command{Name: name, Syntax: "name", Summary: summary, Arity: 3, Conn: func(c *command.ConnCtx) {
			if s.checkMasterName(c) {
				run(c)
			} else {
				c.W.Error(errNoMaster)
			}
		}}
	}
	none := func(c *command.ConnCtx) { c.W.Array(0) }
	return []command.Command{{
		Name: "sentinel", Group: "cluster", Since: "0.3.0", Arity: -2,
		Syntax: "subcommand [argument ...]", Summary: "Lets Redis Sentinel clients find the leader",
		// SENTINEL is in the ACL category @connection, because applications need it to find the leader.
		Traits: command.Traits{FamilyCategories: "+@connection"},
		Conn:   handleUnsupportedSubcommand,
		Secret: func(_ [][]byte, i int) bool { return i > 1 }, // SET and CONFIG SET carry passwords
		Sub: []command.Command{
			{
				Name: "get-master-addr-by-name", Syntax: "name", Arity: 3, Conn: s.handleGetMasterAddr,
				Summary: "Replies the host and port of the leader, or of a stand-in if this node knows none",
			},
			named("master", "Describes that node", s.handleMaster),
			{Name: "masters", Arity: 2, Summary: "Lists the one master", Conn: s.handleMasters},
			named("sentinels", "Lists the other nodes", s.handleSentinels),
			named("replicas", "Replies an empty list: the leader also serves reads", none),
			named("slaves", "Is the former name of SENTINEL REPLICAS", none),
			named("ckquorum", "Replies OK if this node has a leader, and otherwise NOQUORUM", s.handleCheckQuorum),
			{
				Name: "myid", Arity: 2, Summary: "Replies the ID under which other nodes list this one",
				Conn: func(c *command.ConnCtx) { c.W.BulkString(runID(s.status().ServerID)) },
			},
		},
	}}
}

// checkMasterName reports whether the command names this sentinel's master. It logs a mismatch, because a client
// that finds no master usually fails open. It logs at most once a minute.
func (s *Sentinel) checkMasterName(c *command.ConnCtx) bool {
	if string(c.Args[2]) == s.Name {
		return true
	}
	s.mu.Lock()
	warn := s.Log != nil && time.Since(s.warned) >= time.Minute
	if warn {
		s.warned = time.Now()
	}
	s.mu.Unlock()
	if warn {
		s.Log.Warn("a Sentinel client asks for an unknown master and cannot connect: its master name must match --sentinel-name",
			"name", check.Clip(c.Args[2]), "want", s.Name, "client", c.Conn.Addr)
	}
	return false
}

// replyWithView builds the client's view of the cluster, and replies with the value that describe returns for it.
func (s *Sentinel) replyWithView(c *command.ConnCtx, status store.ClusterStatus, describe func(*clientView) any) {
	if v, ok := s.newClientView(status, c.Conn.LocalAddr); ok {
		c.W.Value(describe(&v))
	} else {
		c.W.Error(errNoPort)
	}
}

// replyWithMaster is like replyWithView, but replies with an error if there is no master. The error makes clients
// ask their next sentinel.
func (s *Sentinel) replyWithMaster(c *command.ConnCtx, describe func(*clientView) any) {
	if status := s.statusForReply(); status.Leader != nil {
		s.replyWithView(c, status, describe)
	} else {
		c.W.Error(errNoLeader)
	}
}

func (s *Sentinel) handleGetMasterAddr(c *command.ConnCtx) {
	if !s.checkMasterName(c) {
		c.W.NullArray()
		return
	}
	s.replyWithMaster(c, func(v *clientView) any {
		_, e := v.masterEndpoint(v.Leader)
		return []any{e.host, e.port}
	})
}

func (s *Sentinel) handleMaster(c *command.ConnCtx) { s.replyWithMaster(c, s.describeMaster) }

func (s *Sentinel) handleMasters(c *command.ConnCtx) {
	if status := s.statusForReply(); status.Leader != nil {
		s.replyWithView(c, status, func(v *clientView) any { return []any{s.describeMaster(v)} })
	} else {
		c.W.Array(0) // reply with an empty list, because an error would stop redis-py from asking its next sentinel
	}
}

func (s *Sentinel) handleSentinels(c *command.ConnCtx) {
	s.replyWithView(c, s.status(), func(v *clientView) any { return describeOtherSentinels(v) })
}

// describeMaster returns the fields of SENTINEL MASTER that apply to stint, in Redis's order. All values are
// strings.
func (s *Sentinel) describeMaster(v *clientView) any {
	id, e := v.masterEndpoint(v.Leader)
	return resp.Map{
		"name", s.Name, "ip", e.host, "port", e.port, "runid", runID(id), "flags", "master",
		"role-reported", "master", "config-epoch", strconv.FormatUint(v.Term, 10), "num-slaves", "0",
		"num-other-sentinels", strconv.Itoa(len(describeOtherSentinels(v))), "quorum", strconv.Itoa(max(v.Voters, v.LikelyVoters)/2 + 1),
	}
}

// describeOtherSentinels lists the other nodes that the client can use as sentinels.
func describeOtherSentinels(v *clientView) (others []any) {
	for _, n := range v.Nodes {
		e, ok := v.bestEndpoint(&n)
		if !ok || n.ServerID == v.ServerID {
			continue
		}
		id, flags := runID(n.ServerID), "sentinel"
		if isKnownDown(&n) {
			flags = "s_down,sentinel,disconnected"
		}
		others = append(others, resp.Map{"name", id, "ip", e.host, "port", e.port, "runid", id, "flags", flags})
	}
	return others
}

func isKnownDown(n *store.ClusterNode) bool { return n.Contact >= 0 && !n.Alive }

func (s *Sentinel) handleCheckQuorum(c *command.ConnCtx) {
	status := s.status()
	if !status.Serving {
		// Only a leader tracks the other nodes' liveness, so this node counts only itself as usable.
		c.W.Error("NOQUORUM 1 usable Sentinels. " + status.Why)
		return
	}
	usable := 0
	for _, n := range status.Nodes {
		if n.Voter && !isKnownDown(&n) {
			usable++
		}
	}
	c.W.Simple(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", usable))
}

// adminSubcommands are the subcommands that configure or coordinate real sentinels.
var adminSubcommands = []string{
	"config", "debug", "failover", "flushconfig", "info-cache", "is-master-down-by-addr", "monitor", "pending-scripts",
	"remove", "reset", "set", "simulate-failure",
}

func handleUnsupportedSubcommand(c *command.ConnCtx) {
	for _, name := range adminSubcommands {
		if command.EqualFold(c.Args[1], name) {
			c.W.Error("ERR 'sentinel|" + name + "' is not supported: Raft elects the leader. RAFT TRANSFER changes it; see RAFT HELP")
			return
		}
	}
	c.W.Error(command.ErrUnknownSub("sentinel", c.Args[1]))
}
