package introspect

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Cluster is the interface that the RAFT commands use. Its methods may block, and are safe for concurrent use. An
// error whose NotLeader method returns true means that nothing was done, because there is no leader. An error whose
// Unknown method returns true means that the operation may have taken effect, or may still do so.
type Cluster interface {
	Status() store.ClusterStatus
	StateHash() (hash string, index uint64)
	Add(node, addr string) error
	Remove(node string) error
	Promote(node string) error
	Demote(node string) error
	Transfer(node string) error // transfers leadership; an empty node means any node
	Snapshot() error
}

const errNoRaft = "ERR this server is not part of a cluster: it has no Raft log; see --durability strict and --raft-addr"

func (s *Server) raftCommands() []command.Command {
	return []command.Command{{
		Name: "raft", Group: "cluster", Since: "0.1.0",
		Syntax:  "<LEADER | INFO | SERVER | TRANSFER | SNAPSHOT | BACKUP | RESTORE | RECOVER> [argument ...]",
		Summary: "Shows and changes the cluster",
		Arity:   -2,
		Sub: []command.Command{
			{
				Name:    "leader",
				Summary: "Shows the leader, or nil if there is none",
				Arity:   2, Flags: command.Fast, Conn: s.requireCluster(s.runRaftLeader),
				// Applications use RAFT LEADER to find the leader, so it is in the @connection category.
				Traits: command.Traits{Categories: "+@connection"},
			},
			{
				Name:    "info",
				Summary: "Shows the state of this node",
				Arity:   2, Flags: command.Admin | command.Slow, Conn: s.requireCluster(s.runRaftInfo),
				Traits: command.Traits{Audit: command.NotAudited},
			},
			{
				Name:    "server",
				Syntax:  "<LIST | ADD | REMOVE | PROMOTE | DEMOTE> [node] [raft-addr]",
				Summary: "Lists the nodes, or changes them",
				Arity:   -3, Flags: command.Admin | command.Slow, Conn: s.requireCluster(s.runRaftServer),
				Traits: command.Traits{Audit: command.Audited, AuditIf: func(args [][]byte) bool { return !command.EqualFold(args[2], "LIST") }},
			},
			{
				Name: "transfer", Syntax: "[node]",
				Summary: "Makes another node the leader",
				Arity:   -2, Flags: command.Admin | command.Slow, Conn: s.requireCluster(s.runRaftTransfer),
				Traits: command.Traits{Audit: command.Audited},
			},
			{
				Name:    "snapshot",
				Summary: "Writes a snapshot on this node, and shortens its log",
				Arity:   2, Flags: command.Admin | command.Slow,
				Traits: command.Traits{Audit: command.Audited},
				Conn:   s.requireCluster(func(c *command.ConnCtx) { replyOKOrError(c, s.Cluster.Snapshot()) }),
			},
			{
				Name: "backup", Syntax: "[READ | END]",
				Summary: "Sends a backup in parts, as stint backup needs it",
				Arity:   -2, Flags: command.Admin | command.Slow, Conn: s.runRaftBackup,
				// A backup changes nothing, but is audited because it copies everything.
				Traits: command.Traits{
					Access: command.AccessRead, Scope: command.EveryKey,
					Audit: command.Audited, AuditIf: func(args [][]byte) bool { return len(args) == 2 },
				},
			},
			{
				Name: "restore", Since: "0.4.0", Syntax: "[WRITE part [part ...] | COMMIT]",
				Summary: "Receives a backup in parts on a node with --await-restore, as stint restore sends it",
				Arity:   -2, Flags: command.Admin | command.Slow, Conn: s.runRaftRestore,
				Secret: func(_ [][]byte, i int) bool { return i > 2 },
				// A restore sets every key and policy.
				Traits: command.Traits{
					Access: command.AccessReadWrite, Scope: command.EveryKey, DeniedWithWrite: true,
					Audit: command.Audited, AuditIf: func(args [][]byte) bool { return len(args) == 3 && command.EqualFold(args[2], "COMMIT") },
				},
			},
			{
				Name: "recover", Since: "0.4.0", Syntax: "<PLAN | CONFIRM> [node ...]",
				Summary: "Cuts a cluster that has lost its quorum down to the survivors, as stint recover needs it",
				Arity:   -3, Flags: command.Admin | command.Slow, Conn: s.requireCluster(s.runRaftRecover),
				// A recovery can lose changes to any key.
				Traits: command.Traits{
					Access: command.AccessReadWrite, Scope: command.EveryKey, DeniedWithWrite: true,
					Audit: command.Audited, AuditIf: func(args [][]byte) bool { return command.EqualFold(args[2], "CONFIRM") },
				},
			},
		},
	}}
}

// requireCluster wraps the handler f so that it replies with an error if the server is not in a cluster.
func (s *Server) requireCluster(f func(*command.ConnCtx)) func(*command.ConnCtx) {
	return func(c *command.ConnCtx) {
		if s.Cluster == nil {
			c.W.Error(errNoRaft)
			return
		}
		f(c)
	}
}

// replyOKOrError replies OK if err is nil, and otherwise reports err to the client.
func replyOKOrError(c *command.ConnCtx, err error) {
	var down interface{ NotLeader() bool }
	var unclear interface{ Unknown() bool }
	switch {
	case err == nil:
		c.W.OK()
	case errors.As(err, &unclear) && unclear.Unknown():
		c.W.Error(command.ErrIndeterminate(err.Error()))
	case errors.As(err, &down) && down.NotLeader():
		c.NotApplied = err.Error()
	default:
		c.W.Error("ERR " + err.Error())
	}
}

func (s *Server) runRaftLeader(c *command.ConnCtx) {
	if l := s.Cluster.Status().Leader; l != nil {
		c.W.Value([]any{l.NodeID, l.Addr, strings.Join(l.Clients, ",")})
		return
	}
	c.W.Null()
}

func (s *Server) runRaftInfo(c *command.ConnCtx) {
	var w infoWriter
	w.writeClusterStatus("", s.Cluster.Status())
	hash, at := s.Cluster.StateHash()
	w.writeField("state_hash", hash)
	w.writeField("state_hash_index", at)
	c.W.BulkString(w.String())
}

// writeClusterStatus writes the lines of RAFT INFO and a line for each node. In INFO, the prefix is raft_.
func (w *infoWriter) writeClusterStatus(prefix string, s store.ClusterStatus) {
	var leader store.ClusterNode
	if s.Leader != nil {
		leader = *s.Leader
	}
	for pair := range slices.Chunk([]any{
		"node_id", s.NodeID, "server_id", s.ServerID, "cluster_id", s.ClusterID,
		"state", s.State, "serving", s.Serving, "why_not_serving", s.Why, "excluded", string(s.Excluded),
		"term", s.Term, "leader_id", leader.NodeID, "leader_raft_addr", leader.Addr, "leader_client_addr", strings.Join(leader.Clients, ","),
		"nodes", len(s.Nodes), "voters", s.Voters, "members_declared", s.MembersDeclared, "members_drift", s.MembersDrift,
		"second_limiter", s.SecondLimiter,
		"last_log_index", s.LastIndex, "commit_index", s.CommitIndex, "applied_index", s.AppliedIndex,
		"log_store", s.LogStore, "log_bytes", s.LogBytes, "log_slowest_write_ms", s.LogSlowest.Milliseconds(),
		"snapshot_index", s.SnapshotIndex, "snapshot_bytes", s.SnapshotBytes, "snapshots_taken", s.SnapshotsTaken, "snapshots_failing", s.SnapshotsFailing,
		"format_level", s.FormatLevel, "latest_time_ns", s.LatestTime, "clock_refused_ms", s.ClockRefused.Milliseconds(),
		"waiting_batches", s.Waiting, "batches", s.Batches, "commands", s.Commands,
		"entries", s.Entries, "entry_bytes", s.EntryBytes, "confirmations", s.Confirmed,
		"stale_denials_enabled", s.StaleDenialsEnabled, "stale_denials", s.StaleDenials,
		"forwarded", s.Forwarded, "forwards_lost", s.ForwardsLost, "relayed", s.Relayed,
		"not_applied", s.NotApplied, "indeterminate", s.Indeterminate, "fenced_entries", s.Fenced,
		"tls_certificate_valid_until", s.CertificateExpiry,
	}, 2) {
		w.writeField(prefix+pair[0].(string), pair[1])
	}
	w.writeNodes(prefix, s.Nodes)
}

// writeSplitBrainField writes raft_second_limiter for a standalone server with a members file. Such a server
// reports no other Raft field.
func (w *infoWriter) writeSplitBrainField(s *Server) {
	if s.Cluster == nil && s.SecondLimiter != nil {
		w.writeField("raft_second_limiter", s.SecondLimiter())
	}
}

// writeNodes writes a line for each node.
func (w *infoWriter) writeNodes(prefix string, nodes []store.ClusterNode) {
	for i, n := range nodes {
		w.writeField(fmt.Sprint(prefix, "server", i), fmt.Sprintf("node=%s,raft=%s,clients=%s,role=%s,alive=%s,contact_ms=%d,behind=%d,version=%s,certificate_valid_until=%d,catching_up=%s,cannot_call_leader=%s,waits_for=%s",
			n.NodeID, n.Addr, strings.Join(n.Clients, " "), n.Role(), formatNodeAlive(n), lastContactMs(n), n.Behind, n.Version, n.CertificateExpiry, formatFlag(n.CatchingUp), formatFlag(n.CannotCallLeader), n.WaitsFor))
	}
}

// formatNodeAlive returns "1" if n is alive, "0" if not, or "unknown" if the local node does not know.
func formatNodeAlive(n store.ClusterNode) string {
	if n.Contact < 0 {
		return "unknown"
	}
	if n.Alive {
		return "1"
	}
	return "0"
}

func formatFlag(set bool) string {
	if set {
		return "1"
	}
	return "0"
}

// lastContactMs returns the time since n last replied to the leader, or -1 if the local node does not know.
func lastContactMs(n store.ClusterNode) int64 {
	if n.Contact < 0 {
		return -1
	}
	return n.Contact.Milliseconds()
}

func (s *Server) runRaftServer(c *command.ConnCtx) {
	args := c.Args[3:]
	word := strings.ToLower(string(c.Args[2]))
	want, ok := map[string]int{"list": 0, "add": 2, "remove": 1, "promote": 1, "demote": 1}[word]
	switch {
	case !ok:
		c.W.Error("ERR unknown action " + policy.Quote(c.Args[2]) + " of RAFT SERVER: want LIST, ADD, REMOVE, PROMOTE or DEMOTE")
		return
	case len(args) != want:
		c.W.Error(command.ErrArity(c.Cmd))
		return
	}
	g := s.Cluster
	switch word {
	case "list":
		replyNodeList(c, g.Status().Nodes)
	case "add":
		replyOKOrError(c, g.Add(string(args[0]), string(args[1])))
	case "remove":
		replyOKOrError(c, g.Remove(string(args[0])))
	case "promote":
		replyOKOrError(c, g.Promote(string(args[0])))
	case "demote":
		replyOKOrError(c, g.Demote(string(args[0])))
	}
}

func replyNodeList(c *command.ConnCtx, nodes []store.ClusterNode) {
	c.W.Array(len(nodes))
	for _, n := range nodes {
		c.W.Value(resp.Map{
			"node", n.NodeID, "id", n.ServerID, "raft-addr", n.Addr, "client-addr", strings.Join(n.Clients, ","), "role", n.Role(),
			"alive", formatNodeAlive(n), "last-contact-ms", strconv.FormatInt(lastContactMs(n), 10), "behind", strconv.FormatUint(n.Behind, 10),
			"version", n.Version, "format-level", strconv.Itoa(n.FormatLevel),
		})
	}
}

func (s *Server) runRaftTransfer(c *command.ConnCtx) {
	node := ""
	switch len(c.Args) {
	case 2:
	case 3:
		node = string(c.Args[2])
	default:
		c.W.Error(command.ErrArity(c.Cmd))
		return
	}
	replyOKOrError(c, s.Cluster.Transfer(node))
}

// recoverer is a Cluster that can recover from the loss of its quorum.
type recoverer interface {
	Recover(keep []string, confirmed bool) (plan []string, err error)
}

// runRaftRecover implements RAFT RECOVER. The reply is the recovery plan, with one line per member.
func (s *Server) runRaftRecover(c *command.ConnCtx) {
	g, ok := s.Cluster.(recoverer)
	confirmed := command.EqualFold(c.Args[2], "CONFIRM")
	switch {
	case !confirmed && !command.EqualFold(c.Args[2], "PLAN"):
		c.W.Error(command.ErrInvalid("action", c.Args[2], "PLAN or CONFIRM"))
		return
	case !ok:
		c.W.Error("ERR this cluster does not support quorum recovery")
		return
	}
	var keep []string
	for _, node := range c.Args[3:] {
		keep = append(keep, string(node))
	}
	plan, err := g.Recover(keep, confirmed)
	if err != nil {
		replyOKOrError(c, err)
		return
	}
	c.W.Array(len(plan))
	for _, line := range plan {
		c.W.BulkString(line)
	}
}

// backupChunkSize is the maximum size of a RAFT BACKUP READ reply, in bytes.
const backupChunkSize = 512 << 10

// runRaftBackup streams a backup in chunks, because the state can be too large for one reply. The backup is tied to
// the connection, and ends when the connection closes.
func (s *Server) runRaftBackup(c *command.ConnCtx) {
	word := ""
	if len(c.Args) > 2 {
		word = strings.ToLower(string(c.Args[2]))
	}
	id := c.Conn.ID
	backup, _ := s.backups.Load(id)
	switch {
	case s.Backup == nil:
		c.W.Error(errNoRaft)
	case len(c.Args) > 3:
		c.W.Error(command.ErrArity(c.Cmd))
	case word == "":
		s.endBackup(id)
		r, err := s.Backup()
		if err == nil {
			s.backups.Store(id, r)
		}
		replyOKOrError(c, err)
	case word == "end":
		s.endBackup(id)
		c.W.OK()
	case word != "read":
		c.W.Error(command.ErrInvalid("action", c.Args[2], "READ, END or nothing"))
	case backup == nil:
		c.W.Error("ERR there is no backup to read: begin one with RAFT BACKUP")
	default:
		part := make([]byte, backupChunkSize)
		n, err := io.ReadFull(backup.(io.Reader), part)
		switch {
		case n > 0 && (err == nil || errors.Is(err, io.ErrUnexpectedEOF)):
			c.W.Bulk(part[:n])
		case errors.Is(err, io.EOF):
			s.endBackup(id)
			c.W.Null()
		default:
			s.endBackup(id)
			c.W.Error("ERR the backup cannot be read: " + err.Error())
		}
	}
}

// endBackup closes the backup, if any, that the connection with this ID is reading.
func (s *Server) endBackup(id uint64) {
	if r, found := s.backups.LoadAndDelete(id); found {
		_ = r.(io.Closer).Close()
	}
}
