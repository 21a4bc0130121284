//go:build slow && unix && !race

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const shardPassword = "a-long-password"

// shardNodes starts a cluster of n nodes, after the edits of each, and returns when they are healthy.
func shardNodes(t *testing.T, n int, edits ...func(*harness.Node)) (nodes []*Server) {
	t.Helper()
	for _, node := range harness.DirectProcesses(t).AddGroup("n", n) {
		node.Config.Password, node.Config.DecisionTimeout = shardPassword, 30*time.Second
		for _, edit := range edits {
			edit(node)
		}
		node.Start()
		nodes = append(nodes, &Server{Process: node.Process(), t: t, Addr: node.Addr()})
	}
	for _, s := range nodes {
		testnet.Eventually(t, "the node is healthy", func() bool {
			code, out, _ := tool(t, "status", "--json", "--addr", s.Addr, "--requirepass", shardPassword)
			return code == 0 && !strings.Contains(out, `"raft_format_level": "0"`)
		})
	}
	return nodes
}

func maxMemory(bytes int64) func(*harness.Node) {
	return func(n *harness.Node) { n.Config.MaxMemory = bytes }
}

func clockAhead(n *harness.Node) {
	n.Config.EnableDebugCommand = true
	n.Clock.Step(time.Minute)
}

func (s *Server) login() *Conn {
	c := s.Dial()
	c.Do("AUTH", shardPassword)
	return c
}

// runningTool is a tool that runs while the test goes on.
type runningTool struct {
	*harness.Process
	t *testing.T
}

func shardsAt(t *testing.T, s *Server, args ...string) runningTool {
	t.Helper()
	args = append([]string{"shards", "--addr", s.Addr, "--requirepass", shardPassword, "--timeout", "20s"}, args...)
	return runningTool{harness.Launch(t, harness.Command{Args: args}), t}
}

func (b runningTool) says(text string) runningTool {
	b.t.Helper()
	b.AwaitLog(text)
	return b
}

func (b runningTool) signal(s os.Signal) runningTool {
	b.Signal(s)
	return b
}

// ends waits for the exit code, which is -1 after a kill, and returns the output.
func (b runningTool) ends(code int, text string) string {
	b.t.Helper()
	if got := b.Wait(); got != code || !strings.Contains(b.Log(), text) {
		b.t.Fatalf("%s: exit code %d, want %d and %q in\n%s", b, got, code, text, b.Log())
	}
	return b.Log()
}

func TestShardsAddRefusesBadTargets(t *testing.T) {
	t.Parallel()
	first := shardNodes(t, 1)[0]
	c := first.login()
	for i := range 6 {
		c.Do("SET", fmt.Sprint("large", i), strings.Repeat("x", 500_000))
	}
	used, good := shardNodes(t, 1)[0], shardNodes(t, 1)[0]
	used.login().Do("THROTTLE", "k", "1", "1/d")
	nobody, sidecar := testnet.Addr(t), testnet.Addr(t)
	harness.Launch(t, harness.Command{Args: []string{"--addr", sidecar, "--upstream", nobody, "--requirepass", shardPassword}}).AwaitLog("msg=listening")
	for want, addr := range map[string]string{
		"no server listens":    nobody,
		"is not a cluster":     start(t, "--requirepass", shardPassword).Addr,
		"with --raft-addr":     start(t, "--requirepass", shardPassword, "--durability", "strict").Addr,
		"the same password":    start(t, "--requirepass", "another-password").Addr,
		"is a sidecar":         sidecar,
		"it is this cluster":   first.Addr,
		"it is not empty":      used.Addr,
		"it is too small":      shardNodes(t, 1, maxMemory(1<<20))[0].Addr,
		"synchronise the cloc": shardNodes(t, 1, clockAhead)[0].Addr,
	} {
		shardsAt(t, first, "add", addr).ends(1, want)
	}
	const script = "return redis.call('incr', KEYS[1]) + redis.call('incr', KEYS[2])"
	expect(t, c.Do("EVAL", script, "2", "a", "b"), int64(2))
	shardsAt(t, first, "add", good.Addr).ends(1, "CROSSSLOT")
	if info := fmt.Sprint(c.Do("INFO"), good.login().Do("INFO")); strings.Contains(info, "shard_id") {
		t.Fatalf("a refusal has made a shard:\n%s", info)
	}
	shardsAt(t, first, "add", good.Addr, "--force").ends(0, "is shard 2")
	shardsAt(t, first, "add", good.Addr).ends(1, "shard 2 already")
	expectError(t, c.Do("EVAL", script, "2", "a", "b"), "CROSSSLOT")
}

// TestShardsGrowAndShrink keeps a rebalance from ending with one slot that is too large for its target, although the
// target's share of all keys would fit.
func TestShardsGrowAndShrink(t *testing.T) {
	t.Parallel()
	nodes, second := shardNodes(t, 3), shardNodes(t, 1, maxMemory(3<<20))[0]
	c := nodes[0].login()
	for i := range 8 {
		expect(t, c.Do("SET", fmt.Sprint("{a}", i), strings.Repeat("x", 500_000)), "OK")
	}
	const keys = 100
	for i := range keys {
		c.Do("THROTTLE", fmt.Sprint("k", i), "1", "1/d")
	}
	shardsAt(t, nodes[1], "add", second.Addr).ends(1, "it is too small")
	shardsAt(t, nodes[1], "add", second.Addr, "--force").ends(0, "stint shards rebalance --addr "+nodes[1].Addr)

	const stalls = "--max-memory"
	watcher := shardsAt(t, nodes[1], "rebalance").says(stalls)
	shardsAt(t, second, "rebalance").ends(1, "another rebalance is running")
	shardsAt(t, second, "remove", "2").ends(1, "a rebalance is running")
	shardsAt(t, second, "list").ends(1, "STALLED")
	statusOf(t, 1, "--addr", nodes[2].Addr, "--requirepass", shardPassword).problem(t, "rebalance", stalls)
	watcher.signal(os.Interrupt).ends(1, "slot moves continue")
	shardsAt(t, nodes[1], "rebalance").says("Resuming").signal(os.Kill).ends(-1, "")
	watcher = shardsAt(t, nodes[1], "rebalance").says("Resuming")
	shardsAt(t, second, "rebalance", "--stop").ends(0, "Stopped")
	watcher.ends(1, "was stopped by another command")

	leader := slices.IndexFunc(nodes, func(s *Server) bool { return infoField(s.login().Do("INFO"), "raft_state") == "leader" })
	watcher = shardsAt(t, nodes[leader], "rebalance").says(stalls)
	nodes[leader].Kill()
	expect(t, second.login().Do("CONFIG", "SET", "maxmemory", "100mb"), "OK")
	watcher.ends(0, "spread evenly")

	survivor := nodes[(leader+1)%3]
	var listed struct {
		Shards []struct{ ID, Slots, Keys int }
	}
	if err := json.Unmarshal([]byte(shardsAt(t, survivor, "list", "--json").ends(0, "")), &listed); err != nil {
		t.Fatal(err)
	}
	if s := listed.Shards; len(s) != 2 || s[0].Slots != 8192 || s[1].Slots != 8192 || s[0].Keys == 0 || s[1].Keys <= 8 || s[0].Keys+s[1].Keys != keys+8 {
		t.Errorf("the shards are %+v", s)
	}

	shardsAt(t, second, "remove", "1").ends(1, "cannot be removed")
	shardsAt(t, second, "remove", "3").ends(1, "no shard 3")
	shardsAt(t, second, "remove", "2", "--lost").ends(1, "it is not lost")
	shardsAt(t, second, "remove", "2").ends(0, "Shard 2 is removed")
	shardsAt(t, survivor, "remove", "2").ends(0, "Shard 2 was removed already")
	testnet.Eventually(t, "the node knows that its shard is removed", func() bool { return infoField(second.login().Do("INFO"), "shard_removed") == "1" })
	statusOf(t, 1, "--addr", second.Addr, "--requirepass", shardPassword).problem(t, "shard_removed", "stop its nodes")
	second.Stop()
	c = survivor.login()
	for i := range keys {
		expect(t, c.Do("THROTTLE", fmt.Sprint("k", i), "1", "1/d").([]any)[0], int64(0))
	}
}
