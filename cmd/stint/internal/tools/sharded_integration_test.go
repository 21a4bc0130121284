//go:build integration

package tools

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

// node is a cluster of one node in this process.
type node struct {
	t *testing.T
	*embedded.Server
}

func startNode(t *testing.T) node {
	addr := testnet.Addr(t)
	s, err := embedded.Start(t.Context(), embedded.Config{
		Addrs: []string{"127.0.0.1:0"}, AdminAddr: "127.0.0.1:0", Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		Raft: embedded.Raft{NodeID: "n1", Addr: addr, Join: []string{addr}, BootstrapExpect: 1, ElectionTimeout: 200 * time.Millisecond},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.Background()) })
	return node{t, s}
}

func (n node) addr() string { return n.Addrs().Redis[0].String() }

// await repeats f until its text has all that is wanted, because news of other shards takes a moment.
func (n node) await(f func() string, want ...string) string {
	n.t.Helper()
	var got string
	if !testnet.Await(testnet.Patience, func() bool {
		got = f()
		return !slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(got, text) })
	}) {
		n.t.Fatalf("want %q in\n%s", want, got)
	}
	return got
}

// tool awaits the output of a command, which ends with its exit code.
func (n node) tool(line string, want ...string) string {
	n.t.Helper()
	return n.await(func() string {
		var out strings.Builder
		g := &cli.Program{Ready: func() error { return nil }}
		g.Add(Commands(g)...)
		code := g.Run(&cli.Process{Args: slices.Insert(strings.Fields(line), 1, "--addr", n.addr(), "--timeout", "20s"), Stdout: &out, Stderr: &out})
		return fmt.Sprint(&out, "exit ", code)
	}, want...)
}

// page awaits the body of a path of the admin port.
func (n node) page(path string, want ...string) string {
	n.t.Helper()
	return n.askPage(http.MethodGet, path, "", want...)
}

// askPage is like page, for any method and body.
func (n node) askPage(method, path, request string, want ...string) string {
	n.t.Helper()
	return n.await(func() string {
		ask, _ := http.NewRequest(method, "http://"+n.Addrs().Admin.String()+path, strings.NewReader(request))
		ask.Header.Set("Content-Type", "application/json")
		r, err := http.DefaultClient.Do(ask)
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		body, _ := io.ReadAll(r.Body)
		return string(body)
	}, want...)
}

func TestToolsAndAdminUICoverAllShards(t *testing.T) {
	t.Parallel()
	first, second := startNode(t), startNode(t)
	first.tool("call POLICY SET api 1 1/d", "OK")
	first.tool("call LIMIT api acme1", "allowed    0") // its slot goes to shard 2
	first.tool("call LIMIT api acme2", "allowed    0")
	first.tool("shards list", "1      up     16384  2", "exit 0")
	all := first.tool("status --json") + first.tool("why api:acme1") + first.page("/api/status") + first.page("/metrics", "stint_ready 1")
	if strings.Contains(strings.ReplaceAll(strings.ToLower(all), `command="shards`, ""), "shard") {
		t.Errorf("shards are mentioned before there are any:\n%s", all)
	}

	first.tool("shards add --json "+second.addr(), `"id": 2`, "exit 0")
	first.tool("shards list", "A shard has no slots")
	first.tool("shards rebalance", "spread evenly", "exit 0")
	for _, n := range []node{first, second} {
		n.tool("status", "1 in this shard", "up, slots 8192", "exit 0")
		n.tool("why api:acme1", "is denied", "The key is on shard 2", "exit 1")
		n.tool("why acme --json", `"shard": 1`, `"shard": 2`)
		n.tool("top", "api:acme1", "api:acme2")
		n.askPage(http.MethodPost, "/api/inspect", `{"key":"api:acme1"}`, `"shard":2`)
	}
	first.tool("block acme1", "blocked", "exit 0")
	second.tool("override acme2 x10", "exit 0")
	second.tool("override", "api:acme1  blocked", "api:acme2  10 times its limit")
	first.tool("call LIMIT api acme2", "allowed    1")

	if err := second.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	first.tool("status", "Shard 2 is down", "2: DOWN", "exit 1")
	first.tool("shards list", "Shard 2 is down", "exit 1")
	first.tool("why api:acme2", "passes now", "exit 0")
	first.tool("why acme", "api:acme2 passes", "shard 2 is down", "exit 2")
	first.tool("top", "api:acme2", "shard 2 is down", "overrides are not known", "exit 0")
	first.page("/readyz", "ok\n")
	first.page("/metrics", `stint_shard_up{shard="2"} 0`)
	first.page("/api/status", `"deciding":true`, `"title":"Shard 2 is down"`, `"id":2,"self":false,"state":"down"`)
	if found := first.askPage(http.MethodPost, "/api/keys", `{"part":"acme"}`, "api:acme2", "shard 2 is down"); strings.Contains(found, "acme1") {
		t.Errorf("a key of the lost shard is shown as unused: %s", found)
	}

	first.tool("shards remove 2", "while a shard is down", "exit 1")
	first.tool("shards remove 2 --lost", "start empty", "exit 0")
	first.tool("status", "up, slots 16384", "exit 0")
}
