package tools

import (
	"bufio"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/resp"
)

func TestShardsRefusesWrongArguments(t *testing.T) {
	for want, c := range map[string]shardsCommand{
		`no action "ls"`:            {Action: "ls"},
		`takes no argument`:         {Action: "rebalance", Target: "2"},
		"wants a client address":    {Action: "add"},
		`"nowhere"`:                 {Action: "add", Target: "nowhere"},
		`not ""`:                    {Action: "remove"},
		`not "0"`:                   {Action: "remove", Target: "0"},
		"--force: only valid":       {Action: "remove", Target: "2", Force: true},
		"--stop: only valid":        {Action: "remove", Target: "2", Stop: true},
		"--lost: only valid":        {Action: "rebalance", Lost: true},
		"--addr: an address is nee": {Action: "list"},
	} {
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %s", c, err, want)
		}
	}
}

func TestAddKnowsWhatCannotBeAShard(t *testing.T) {
	for want, change := range map[string]health.Info{
		"h:7390":            {},
		"is not stint":      {"stint_version": ""},
		"is a sidecar":      {"upstream": "u:1", "raft_state": ""},
		"is not a cluster":  {"raft_state": ""},
		"with --raft-addr":  {"raft_leader_raft_addr": "local"},
		"no leader (alone)": {"raft_leader_raft_addr": "", "raft_why_not_serving": "alone"},
	} {
		info := health.Info{"stint_version": "1", "raft_state": "follower", "raft_leader_raft_addr": "h:7390"}
		maps.Copy(info, change)
		if addr, err := leaderRaftAddrFromInfo(info, "h:6390"); !strings.Contains(fmt.Sprint(addr, err), want) || (err == nil) != (len(change) == 0) {
			t.Errorf("%v: %q, %v, want %s", change, addr, err, want)
		}
	}
}

func TestAfterTLSThePasswordGoesToNoPlainAddress(t *testing.T) {
	nodes := func(addrs ...string) []render.ShardNode { return []render.ShardNode{{ClientAddrs: addrs}} }
	shards := render.Shards{{ID: 1, Nodes: nodes("unix:/s", "a:1", "tls:a:2")}, {ID: 2, Nodes: nodes("tls:b:2")}, {ID: 3, Nodes: nodes("c:1")}}
	for addr, want := range map[string][]string{"tls:x:2": {"tls:x:2", "tls:a:2"}, "x:1": {"x:1", "a:1", "c:1"}} {
		m := rebalancePoller{remote: Remote{Addr: []string{addr}}, shards: shards, remove: 2}
		if got := m.reconnectAddrs(); !slices.Equal(got, want) {
			t.Errorf("from %s: %q, want %q", addr, got, want)
		}
	}
}

// TestAnotherTokenIsWaitedOut has a server on which slots move, and which refuses for a while.
func TestAnotherTokenIsWaitedOut(t *testing.T) {
	const busy = "ERR another rebalance is running: stint shards list shows its progress"
	for refuses, want := range map[time.Duration]string{
		3 * time.Second: "Resuming: these slots were moving already.\nwaiting: full\n1 of 4 slots moved (25 %)\n2 of 4 slots moved (50 %)\n4 of 4 slots moved (100 %)\n<nil>",
		time.Hour:       busy,
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			defer client.Close()
			go func() {
				steps := []resp.Map{{"moved", 1, "total", 4, "stalled", "full"}, {"moved", 1, "total", 4, "stalled", "full"}, {"moved", 2, "total", 4}, {"done", 1}}
				for r, free := bufio.NewReader(server), time.Now().Add(refuses); ; {
					_, err := resp.Read(r)
					w := resp.Writer{Proto: 2}
					switch {
					case err != nil:
						return
					case time.Now().Before(free):
						w.Error(busy)
					default:
						w.Value(steps[0])
						steps = steps[1:]
					}
					_, _ = server.Write(w.B)
				}
			}()
			var out strings.Builder
			m := rebalancePoller{
				operation: &operation{respClient: newRESPClient(client), timeout: time.Second}, request: []string{"SHARDS", "REBALANCE"},
				shards: render.Shards{{ID: 1, Slots: 8, Planned: 4}}, progress: render.Progress{W: &out},
			}
			begun := time.Now()
			fmt.Fprint(&out, m.pollUntilDone(t.Context()))
			if out.String() != want || time.Since(begun) > 5*time.Second {
				t.Errorf("after %v:\n%s\nwant\n%s", time.Since(begun), &out, want)
			}
		})
	}
}
