package tools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/resp"
)

// shardsCommand is `stint shards ACTION`.
type shardsCommand struct {
	Force bool `help:"With add: proceed even if the new cluster has fewer voters or other users, or if recent scripts or transactions have used keys of several slots. Those will fail afterwards."`
	Stop  bool `help:"With rebalance: end a rebalance or a removal. Slots that have moved stay where they are."`
	Lost  bool `help:"With remove: give up a shard that is gone for good. Its counters, usage histories, bans and overrides are lost, and its slots start empty."`

	Action string `arg:"" example:"list" help:"list, add, rebalance or remove."`
	Target string `arg:"" optional:"" name:"addr|id" help:"For add, a client address of any node of an empty cluster. For remove, the ID of a shard."`

	Operator

	id int // ID of the shard to remove
}

// Help returns the long description for --help.
func (*shardsCommand) Help() string {
	return "A shard is a cluster that has a share of the keys. --addr is any node of any shard. add logs in to the new cluster with the same " +
		"user, password and TLS options, and moves nothing. rebalance and remove show their progress and return when they are done. " +
		"If they are interrupted the slots keep moving, and running the same command again shows the progress." + `

Exit code 0: done. 1: not done, or list has found a problem. 2: the options are wrong.

Examples:
  stint shards list                  slots, keys, memory and nodes of each shard
  stint shards add 10.0.1.1:6390     add an empty cluster
  stint shards rebalance             spread the slots evenly
  stint shards rebalance --stop      leave them where they are now
  stint shards remove 2              move all slots of shard 2 away, and remove it
`
}

// Validate checks the command-line values after parsing.
func (c *shardsCommand) Validate() error {
	switch c.Action {
	case "list", "rebalance":
		if c.Target != "" {
			return fmt.Errorf("shards %s takes no argument, but got %q", c.Action, c.Target)
		}
	case "add":
		if c.Target == "" {
			return errors.New("shards add wants a client address of the new cluster: stint shards add 10.0.1.1:6390")
		}
		if err := input.CheckAddr(c.Target); err != nil {
			return fmt.Errorf("shards add: %w", err)
		}
	case "remove":
		id, err := strconv.ParseUint(c.Target, 10, 16)
		c.id = int(id)
		if err != nil || id == 0 {
			return fmt.Errorf("shards remove wants an ID from stint shards list, not %q: stint shards remove 2", c.Target)
		}
	default:
		return fmt.Errorf("shards has no action %q: want list, add, rebalance or remove", c.Action)
	}
	switch {
	case c.Force && c.Action != "add":
		return cli.Invalid("force", "only valid with stint shards add")
	case c.Stop && c.Action != "rebalance":
		return cli.Invalid("stop", "only valid with stint shards rebalance, where it also ends a removal")
	case c.Lost && c.Action != "remove":
		return cli.Invalid("lost", "only valid with stint shards remove")
	}
	return c.Remote.Validate()
}

func (c *shardsCommand) run(o *operation) (int, error) {
	shards, err := listShards(o)
	switch {
	case err != nil:
		return 0, err
	case c.Action == "list":
		code := cli.ExitOK
		if len(shards.Problems()) > 0 {
			code = cli.ExitFailure
		}
		return code, o.printJSONOrText(map[string]any{"shards": shards}, func() { o.Shards(shards) })
	case c.Action == "add":
		return cli.ExitOK, c.addShard(o, shards)
	case c.Stop:
		if _, err := o.callWithLongTimeout("SHARDS", "STOP"); err != nil {
			return 0, err
		}
		return cli.ExitOK, o.printJSONOrText(map[string]any{"stopped": shards.Moving()}, func() { o.Stopped(shards.Moving()) })
	}
	return cli.ExitOK, c.runRebalanceOrRemove(o, shards)
}

// minChangeTimeout is the minimum timeout for a cluster-wide change, which involves several shards and may have to
// wait for an election.
const minChangeTimeout = 30 * time.Second

// callWithLongTimeout sends one command that may change the whole cluster. It waits for --timeout or
// minChangeTimeout, whichever is longer.
func (o *operation) callWithLongTimeout(args ...string) (resp.Reply, error) {
	_ = o.Conn.SetDeadline(time.Now().Add(max(o.timeout, minChangeTimeout)))
	return o.call(args...)
}

// callWithTimeout sends one command, and waits as long as --timeout says.
func (o *operation) callWithTimeout(args ...string) (resp.Reply, error) {
	_ = o.Conn.SetDeadline(time.Now().Add(o.timeout))
	return o.call(args...)
}

func (c *shardsCommand) addShard(o *operation, before render.Shards) error {
	raftAddr, err := c.fetchNewShardRaftAddr()
	if err != nil {
		return fmt.Errorf("nothing was added: %s", errorTextWithAdvice(err))
	}
	args := []string{"SHARDS", "ADD", raftAddr}
	if c.Force {
		args = append(args, "FORCE")
	}
	r, err := o.callWithLongTimeout(args...)
	if err != nil && !isDefiniteRejection(err) {
		return fmt.Errorf("%s; stint shards list shows whether %s was added", errorTextWithAdvice(err), c.Target)
	} else if err != nil {
		return err
	}
	id := replyInt(r)
	return o.printJSONOrText(map[string]any{"id": id, "raft_addr": raftAddr}, func() { o.Added(c.Target, id, before.Has(int(id))) })
}

// fetchNewShardRaftAddr asks the new cluster for its leader's Raft address. It fails if it cannot log in, or if the
// existing shards could not communicate with that server. SHARDS ADD makes the remaining checks.
func (c *shardsCommand) fetchNewShardRaftAddr() (string, error) {
	target := c.Remote
	target.Addr = []string{c.Target}
	q, err := target.connect()
	if errors.Is(err, errNoListener) {
		return "", fmt.Errorf("no server listens at %s: start the new cluster, and give the --addr of one of its nodes", c.Target)
	}
	var text string
	if err == nil {
		defer q.Conn.Close()
		text, err = q.callString("INFO", "server", "cluster")
	}
	if replyErr := replyError(""); errors.As(err, &replyErr) {
		if strings.HasPrefix(string(replyErr), "ERR this port speaks TLS") {
			return "", fmt.Errorf("%s speaks TLS: write tls:%[1]s", c.Target)
		}
		return "", fmt.Errorf("%s replies %q: all shards need the same password and users", c.Target, string(replyErr))
	} else if err != nil {
		return "", fmt.Errorf("%s must be a client address (--addr) of the new cluster: %w", c.Target, err)
	}
	return leaderRaftAddrFromInfo(health.Parse(text), c.Target)
}

// leaderRaftAddrFromInfo returns the leader's Raft address from the INFO of the server at addr, or an error if that
// server cannot become a shard.
func leaderRaftAddrFromInfo(i health.Info, addr string) (string, error) {
	const start = "start an empty cluster with --raft-addr (one node is enough)"
	switch leader := i["raft_leader_raft_addr"]; {
	case i["stint_version"] == "":
		return "", fmt.Errorf("the server at %s is not stint: %s", addr, start)
	case i["upstream"] != "":
		return "", fmt.Errorf("the server at %s is a sidecar, which has no keys: %s", addr, start)
	case i["raft_state"] == "", leader == "local":
		return "", fmt.Errorf("the server at %s is not a cluster node: %s", addr, start)
	case leader == "":
		return "", fmt.Errorf("the cluster at %s has no leader (%s): try again when stint status --addr %[1]s finds one", addr, i["raft_why_not_serving"])
	default:
		return leader, nil
	}
}

// isDefiniteRejection reports whether the server understood a request and rejected it. After any other error, the
// request may be retried.
func isDefiniteRejection(err error) bool {
	var reply replyError
	return errors.As(err, &reply) && !slices.ContainsFunc([]string{"CLUSTERDOWN", "INDETERMINATE", "LOADING"}, func(word string) bool {
		return strings.HasPrefix(string(reply), word)
	})
}

// errorCause returns the cause of a server's error reply, or store.CauseOther for any other error.
func errorCause(err error) store.Cause {
	reply, _ := errors.AsType[replyError](err)
	return store.ParseReply(string(reply)).Cause
}

// errorTextWithAdvice returns the text of err. For a server's error reply, it adds any advice.
func errorTextWithAdvice(err error) string {
	if reply := replyError(""); errors.As(err, &reply) {
		return reply.withAdvice()
	}
	return err.Error()
}

// listShards runs SHARDS LIST.
func listShards(o *operation) (shards render.Shards, err error) {
	replies, err := o.Do(context.Background(), []string{"SHARDS", "LIST"})
	switch {
	case err != nil:
		return nil, err
	case replies[0].Kind == '-':
		return nil, replyError(replies[0].Text)
	}
	for _, item := range replies[0].Items {
		f := replyMap(item)
		s := render.Shard{
			ID: replyInt(f["id"]), ClusterID: f["cluster-id"].Text, Self: replyInt(f["self"]) == 1,
			Slots: replyInt(f["slots"]), Planned: replyInt(f["planned"]), Keys: replyInt(f["keys"]),
			MemoryBytes: replyInt(f["memory"]), MaxMemory: replyInt(f["max-memory"]),
			Down: f["down"].Text, Stalled: f["stalled"].Text, Behind: replyInt(f["behind"]) == 1, Leaving: replyInt(f["leaving"]) == 1,
			Nodes: []render.ShardNode{},
		}
		for _, item := range f["nodes"].Items {
			n := replyMap(item)
			clients := strings.FieldsFunc(n["client-addr"].Text, func(r rune) bool { return r == ',' })
			s.Nodes = append(s.Nodes, render.ShardNode{Name: n["node"].Text, Role: n["role"].Text, RaftAddr: n["raft-addr"].Text, ClientAddrs: clients})
		}
		shards = append(shards, s)
	}
	return shards, nil
}

// replyMap converts a reply of alternating names and values into a map.
func replyMap(r resp.Reply) map[string]resp.Reply {
	all := map[string]resp.Reply{}
	for i := 0; i+1 < len(r.Items); i += 2 {
		all[r.Items[i].Text] = r.Items[i+1]
	}
	return all
}

func replyInt(r resp.Reply) int64 {
	n, _ := strconv.ParseInt(r.Text, 10, 64)
	return n
}
