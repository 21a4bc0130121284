package discovery

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

func TestTheStandIn(t *testing.T) {
	const none = "-" + errNoLeader
	for name, c := range map[string]struct {
		last      int    // index of the last leader; -1: none since the start
		unknown   bool   // the client addresses of the others
		stray     bool   // it knows no members
		up, mute  string // ports that accept, and that never respond
		want      string
		wantEvent string // when the last leader is back
	}{
		"cut off":                     {last: 2, up: "n2:1 n3:1", want: "[n3 1]"},
		"only the TLS port is open":   {last: 2, up: "n3:2", mute: "n3:1", want: "[n3 1]"},
		"the leader is gone too":      {last: 2, up: "n2:1", mute: "n3:1 n3:2", want: "[n2 1]", wantEvent: "mymaster n2 1 n3 1"},
		"deposed":                     {last: 0, up: "n3:1", want: "[n3 1]", wantEvent: "mymaster n3 1 n1 1"},
		"quorum loss":                 {last: 2, mute: "n2:1 n2:2", want: "[n1 1]", wantEvent: "mymaster n1 1 n3 1"},
		"the others serve no clients": {last: 2, unknown: true, want: "[n1 1]"},
		"restarted, cut off":          {last: -1, up: "n2:1", mute: "n3:1", want: "[n2 1]"},
		"restarted, quorum loss":      {last: -1, want: "[n1 1]"},
		"restarted, no addresses":     {last: -1, unknown: true, want: "[n1 1]"},
		"new, and not let in":         {last: -1, stray: true, want: none},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, status := firstOfThree()
				if c.unknown {
					status.Nodes[1].Clients, status.Nodes[2].Clients = nil, nil
				}
				if c.stray {
					status.Nodes, status.LikelyVoters = nil, 3
				}
				var leader atomic.Pointer[store.ClusterNode]
				s.Status = func() store.ClusterStatus {
					now := *status
					now.Leader = leader.Load()
					return now
				}
				var dials atomic.Int64
				s.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
					dials.Add(1)
					switch {
					case slices.Contains(strings.Fields(c.up), addr):
						conn, _ := net.Pipe()
						return conn, nil
					case slices.Contains(strings.Fields(c.mute), addr):
						<-ctx.Done()
					}
					return nil, syscall.ECONNREFUSED
				}
				changes, event := make(chan struct{}), ""
				lead := func(n *store.ClusterNode) {
					event = ""
					leader.Store(n)
					changes <- struct{}{}
					time.Sleep(2 * probeTimeout)
					synctest.Wait()
				}
				go s.Watch(changes, t.Context().Done(), func(channel string, message func(string) []byte) {
					if channel == "+switch-master" {
						event = string(message("192.0.2.1:1"))
					}
				})
				if c.last >= 0 {
					lead(&status.Nodes[c.last])
				}
				lead(nil)
				if got := call(t, s, "192.0.2.1:1", getAddr); got != c.want || event != "" {
					t.Errorf("got %s and the event %q, want %s and none", got, event, c.want)
				}
				if c.last < 0 {
					return
				}
				lead(&status.Nodes[c.last])
				before := dials.Load()
				time.Sleep(time.Minute)
				if event != c.wantEvent || dials.Load() != before {
					t.Errorf("event %q, want %q; %d probes while there is a leader", event, c.wantEvent, dials.Load()-before)
				}
			})
		})
	}
}

func TestProbesGoOnlyToAddressesOfTheOtherMachine(t *testing.T) {
	for _, c := range []struct{ raft, clients, want string }{
		{"n2:7", "b:1 tls:b:2 unix:/a b:0", "b:1 b:2"},
		{"[2001:db8::2]:7", "0.0.0.0:1 :2", "[2001:db8::2]:1 [2001:db8::2]:2"},
		{"n2:7", "127.0.0.1:1 localhost:2", ""},
		{"127.0.0.1:7", "127.0.0.1:1 :2", "127.0.0.1:1 127.0.0.1:2"},
		{"", ":1", ""},
	} {
		if got := strings.Join(dialableClientAddrs(&store.ClusterNode{Addr: c.raft, Clients: strings.Fields(c.clients)}), " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
