//go:build integration

package embedded

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/command"
)

// pinnedError is an entry of client/testdata/errors.json, which explains the fields.
type pinnedError struct {
	Name, Reply, Starts   string
	Send, Contains, Lacks []string
	OnlyFrom              string `json:"only_from"`
}

// Released clients branch on these texts. If this test fails, restore the server's wording.
func TestErrorsKeepTheTextThatClientsMatch(t *testing.T) {
	text, err := os.ReadFile("../../client/testdata/errors.json")
	if err != nil {
		t.Fatal(err)
	}
	var shared struct{ Errors []pinnedError }
	if err := json.Unmarshal(text, &shared); err != nil || len(shared.Errors) == 0 {
		t.Fatalf("%d entries, error %v", len(shared.Errors), err)
	}
	for _, e := range shared.Errors {
		t.Run(e.Name, func(t *testing.T) {
			e.wantFragments(t, e.Reply)
			if e.OnlyFrom == "" {
				testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) { e.wantFragments(t, e.provokeReply(t, sim)) })
			}
		})
	}
}

func (e *pinnedError) wantFragments(t *testing.T, reply string) {
	t.Helper()
	if e.Starts == "" || !strings.HasPrefix(reply, e.Starts) {
		t.Errorf("%q must start with %q", reply, e.Starts)
	}
	wantIn(t, reply, e.Contains...)
	for _, fragment := range e.Lacks {
		if strings.Contains(reply, fragment) {
			t.Errorf("%q must not contain %q", reply, fragment)
		}
	}
}

func (e *pinnedError) provokeReply(t *testing.T, sim *testnet.Network) (reply string) {
	if provoke := provocations[e.Name]; provoke != nil {
		return provoke(t, sim)
	}
	if len(e.Send) == 0 {
		t.Fatal("nothing shows that the server replies this: give the entry commands to send, or add it to provocations")
	}
	w := loginAs(t, start(t, Config{}), "")
	w.expect("POLICY SET api token-bucket 10 1/d", "OK")
	w.expect("POLICY SET quota calendar-window 100 month", "OK")
	w.expect("POLICY SET jobs concurrency 5 1h", "OK")
	for _, command := range e.Send {
		reply = w.send(command + "\r")
	}
	return reply
}

const anyCheck = "THROTTLE k 10 1/d"

// provocations return the replies that need more than commands, by the entry's name.
var provocations = map[string]func(*testing.T, *testnet.Network) string{
	"no password": func(t *testing.T, _ *testnet.Network) string {
		return loginAs(t, start(t, Config{Password: "secret"}), "").send(anyCheck)
	},
	"wrong password": func(t *testing.T, _ *testnet.Network) string {
		return loginAs(t, start(t, Config{Password: "secret"}), "").send("AUTH wrong")
	},
	"forbidden key": func(t *testing.T, _ *testnet.Network) string {
		return loginAs(t, start(t, Config{ACLFile: writeUsers(t, "", someUsers)}), "app").send(anyCheck)
	},
	"too many clients": func(t *testing.T, sim *testnet.Network) string {
		addr := addrOf(start(t, Config{Network: sim.Host("server"), Addrs: []string{sim.Addr()}, MaxClients: 1}))
		wireTo(t, sim.Host("client"), addr, nil).expect("PING", "PONG")
		return wireTo(t, sim.Host("client"), addr, nil).send(anyCheck)
	},
	"protected mode": func(t *testing.T, sim *testnet.Network) string {
		sim.SetSource("client", netip.MustParseAddr("192.0.2.1"))
		return wireTo(t, sim.Host("client"), addrOf(startUpstream(t, sim, Config{})), nil).send(anyCheck)
	},
	"no TLS": func(t *testing.T, sim *testnet.Network) string {
		addr := sim.Addr()
		startUpstream(t, sim, newPKI(t).mutual(Config{Addrs: []string{tlsPrefix + addr}}))
		return wireTo(t, sim.Host("client"), addr, nil).send(anyCheck)
	},
	"full memory": func(t *testing.T, _ *testnet.Network) string {
		w := loginAs(t, start(t, Config{MaxMemory: 1 << 20}), "")
		for i := range 10_000 {
			if reply := w.send(fmt.Sprintf("THROTTLE %0500d 10 1/d", i)); !strings.HasPrefix(reply, "[1 ") {
				return reply
			}
		}
		return "the memory never fills"
	},
	"no quorum": func(t *testing.T, sim *testnet.Network) string {
		return loginAs(t, start(t, threeNodes(t, sim)[0]), "").send(anyCheck)
	},
	"lost leader": func(t *testing.T, sim *testnet.Network) string {
		follower, leader := startFollowerAndLeader(t, sim)
		sim.SetFault(leader.cfg.Raft.NodeID, follower.cfg.Raft.NodeID, testnet.Fault{Drop: true})
		return loginAs(t, follower, "").send(anyCheck)
	},
	"old leader": func(t *testing.T, sim *testnet.Network) string {
		follower, _ := startFollowerAndLeader(t, sim)
		return loginAs(t, follower, "").send("BORROW api k loan 1")
	},
	"old node in the cluster": func(*testing.T, *testnet.Network) string {
		return command.ErrEngine(engine.ErrLevel) // no command needs a format level that a cluster can lack
	},
	"lost shard": func(t *testing.T, sim *testnet.Network) string {
		first, second, check := startShardsWithCheck(t, sim)
		stopNode(t, second)
		time.Sleep(time.Second) // virtual, until the connection is known to be closed
		return loginAs(t, first, "").send(check)
	},
	"lost leader of a shard": func(t *testing.T, sim *testnet.Network) string {
		first, second, check := startShardsWithCheck(t, sim)
		sim.SetFault(second.cfg.Raft.Addr, first.cfg.Raft.Addr, testnet.Fault{Drop: true})
		return loginAs(t, first, "").send(check)
	},
}

// startShardsWithCheck also returns a check that the first shard forwards to the second.
func startShardsWithCheck(t *testing.T, sim *testnet.Network) (first, second *Server, check string) {
	first, second = twoShards(t, sim, func(c *Config) { c.DecisionTimeout = time.Second })
	check = "LIMIT api " + keyOn(first, 2, "api")
	loginAs(t, first, "").expect("POLICY SET api 10 1/d\n"+check, `OK \| \[1 .*`)
	return first, second, check
}

// startFollowerAndLeader starts a cluster whose leader does not know a forwarded BORROW.
func startFollowerAndLeader(t *testing.T, sim *testnet.Network) (follower, leader *Server) {
	var nodes []*Server
	for _, c := range threeNodes(t, sim) {
		c.Network = toOldRelease{c.Network}
		nodes = append(nodes, start(t, c))
	}
	for _, s := range nodes {
		waitReady(t, s)
		loginAs(t, s, "").expect(anyCheck, `\[1 .*`)
	}
	i := leaderOf(t, nodes...)
	return nodes[(i+1)%len(nodes)], nodes[i]
}
