package discovery

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/pubsub"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/resptest"
	"github.com/stint-dev/stint/server/resp"
)

// listening is a sentinel that behaves as if it had bound addrs. It opens nothing.
func listening(addrs string) *Sentinel {
	s := &Sentinel{Name: DefaultName, RunID: "run", Addrs: strings.Fields(addrs)}
	for _, addr := range s.Addrs {
		if path, ok := strings.CutPrefix(addr, "unix:"); ok {
			s.Listeners = append(s.Listeners, &net.UnixAddr{Net: "unix", Name: path})
			continue
		}
		addr, tls := strings.CutPrefix(addr, "tls:")
		tcp := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))
		if tls {
			s.Listeners = append(s.Listeners, network.TLSAddr{TCPAddr: tcp})
		} else {
			s.Listeners = append(s.Listeners, tcp)
		}
	}
	return s
}

// firstOfThree is node n1, whose status the test may change. It knows no leader.
func firstOfThree() (*Sentinel, *store.ClusterStatus) {
	s, status := listening("0.0.0.0:1 tls:0.0.0.0:2"), &store.ClusterStatus{ServerID: "n1", Voters: 3, Term: 7, Why: "no leader"}
	for _, id := range []string{"n1", "n2", "n3"} {
		status.Nodes = append(status.Nodes, store.ClusterNode{ServerID: id, Addr: id + ":7", Clients: s.Addrs, Voter: true, Contact: -1})
	}
	s.Status = func() store.ClusterStatus { return *status }
	s.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	return s, status
}

func run(t testing.TB, commands []command.Command, conn *command.Conn, words string) string {
	t.Helper()
	c := command.ConnCtx{Conn: conn, Args: bytes.Fields([]byte(words)), W: resp.Writer{Proto: resp.RESP3}}
	command.NewTable(commands).Called(c.Args).Conn(&c)
	return string(c.W.B)
}

func call(t testing.TB, s *Sentinel, local, words string) string {
	t.Helper()
	text, _ := resptest.Text(t, []byte(run(t, s.Commands(), &command.Conn{LocalAddr: local}, "SENTINEL "+words)))
	return text
}

const getAddr = "GET-MASTER-ADDR-BY-NAME mymaster"

func TestASingleNodeNamesItself(t *testing.T) {
	for _, c := range []struct{ addrs, advertise, local, want string }{
		{"127.0.0.1:1", "", "127.0.0.1:1", "[127.0.0.1 1]"},
		{"0.0.0.0:1", "", "192.0.2.1:1", "[192.0.2.1 1]"},
		{"[::]:1", "", "[2001:db8::1]:1", "[2001:db8::1 1]"},
		{"127.0.0.1:1 192.0.2.1:1", "", "192.0.2.1:1", "[192.0.2.1 1]"},
		{"192.0.2.9:1 192.0.2.1:1", "", "192.0.2.1:1", "[192.0.2.1 1]"},
		{"127.0.0.1:1 tls:127.0.0.1:2", "", "127.0.0.1:2", "[127.0.0.1 2]"},
		{"0.0.0.0:1", "stint.test:9", "192.0.2.1:1", "[stint.test 9]"},
		{"0.0.0.0:1", "localhost:9", "192.0.2.1:1", "[localhost 9]"},
		{"0.0.0.0:1", "nonsense", "192.0.2.1:1", "[192.0.2.1 1]"},
		{"unix:/a:5 0.0.0.0:1", "", "/a:5", "[localhost 1]"},
		{"unix:/a", "", "/a", "-" + errNoPort},
		{"", "", "pipe", "-" + errNoPort},
	} {
		s := listening(c.addrs)
		s.Advertise = strings.Fields(c.advertise)
		if got := call(t, s, c.local, getAddr); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestAFollowerNamesAnAddressThatTheClientCanUse(t *testing.T) {
	const both, plain, tls, lo = "[::]:1 tls:[::]:2", "192.0.2.1:1", "192.0.2.1:2", "127.0.0.1:1"
	for name, c := range map[string]struct{ addrs, advertise, local, leader, raft, want string }{
		"host name":                 {both, "", plain, "b.test:3", "n2:7", "[b.test 3]"},
		"wildcard":                  {both, "", plain, "0.0.0.0:3", "n2:7", "[n2 3]"},
		"no host":                   {both, "", plain, ":3", "[2001:db8::2]:7", "[2001:db8::2 3]"},
		"IPv4 client":               {both, "", plain, "[2001:db8::2]:3 192.0.2.2:3", "n2:7", "[192.0.2.2 3]"},
		"IPv6 client":               {both, "", "[2001:db8::1]:1", "192.0.2.2:3 [2001:db8::2]:3", "n2:7", "[2001:db8::2 3]"},
		"plain client":              {both, "", plain, "tls:b:4 b:3", "n2:7", "[b 3]"},
		"TLS client":                {both, "", tls, "b:3 tls:b:4", "n2:7", "[b 4]"},
		"leader without TLS":        {both, "", tls, "b:3", "n2:7", "[n1 2]"},
		"only TLS, no prefix":       {"tls:[::]:2", "a:8", tls, "b:9", "n2:7", "[b 9]"},
		"both, no prefix":           {both, "a:1 a:2", tls, "b:1 b:2", "n2:7", "[b 2]"},
		"plain port not advertised": {both, "a:2", lo, "b:2", "n2:7", "[127.0.0.1 1]"},
		"loopback of another host":  {lo, "", lo, "127.0.0.1:3", "n2:7", "[127.0.0.1 1]"},
		"loopback of this host":     {lo, "", lo, "127.0.0.1:3", "127.0.0.1:7", "[127.0.0.1 3]"},
		"loopback, remote client":   {both, "", plain, "localhost:3 b:3", "127.0.0.1:7", "[b 3]"},
		"published ports":           {both, "localhost:8", plain, "localhost:9", "n2:7", "[localhost 9]"},
		"port 0":                    {both, "", plain, "b:0", "n2:7", "[n1 1]"},
		"leader without a port":     {both, "", plain, "", "n2:7", "[n1 1]"},
		"leader with a socket":      {both, "", plain, "unix:3", "n2:7", "[n1 1]"},
		"client of a socket":        {"unix:/a " + both, "", "/a", "b:3", "n2:7", "[b 3]"},
	} {
		node, status := firstOfThree()
		status.Leader = &status.Nodes[1]
		status.Leader.Clients, status.Leader.Addr = strings.Fields(c.leader), c.raft
		s := listening(c.addrs)
		s.Status, s.Advertise = node.Status, strings.Fields(c.advertise)
		if got := call(t, s, c.local, getAddr); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestRepliesFollowTheCluster(t *testing.T) {
	s, status := firstOfThree()
	expect := func(words, want string, args ...any) {
		t.Helper()
		if got, want := call(t, s, "192.0.2.1:1", words), fmt.Sprintf(want, args...); got != want {
			t.Errorf("%s:\n got %s\nwant %s", words, got, want)
		}
	}
	const sentinels = "[{name %s ip n2 port 1 runid %[1]s flags sentinel} {name %s ip n3 port 1 runid %[2]s flags %s}]"
	const master = "{name mymaster ip %s port 1 runid %s flags master role-reported master config-epoch 7 num-slaves 0 num-other-sentinels %d quorum 2}"
	expect(getAddr, "-"+errNoLeader)
	expect("MASTER mymaster", "-"+errNoLeader)
	expect("MASTERS", "[]")
	expect("MYID", "%s", runID("n1"))
	expect("CKQUORUM mymaster", "-NOQUORUM 1 usable Sentinels. no leader")

	status.Leader, status.Serving = &status.Nodes[1], true
	expect("MASTERS", "["+master+"]", "n2", runID("n2"), 2)
	expect("SENTINELS mymaster", sentinels, runID("n2"), runID("n3"), "sentinel")
	status.Nodes[2].Contact = 1
	expect("SENTINELS mymaster", sentinels, runID("n2"), runID("n3"), "s_down,sentinel,disconnected")
	expect("CKQUORUM mymaster", "+OK 2 usable Sentinels. Quorum and failover authorization can be reached")
	expect("FAILOVER mymaster", "-ERR 'sentinel|failover' is not supported: Raft elects the leader. RAFT TRANSFER changes it; see RAFT HELP")

	*status = store.ClusterStatus{ServerID: "n1"} // a single node that is starting
	expect(getAddr, "[192.0.2.1 1]")
}

func TestAWrongNameIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	s := listening("127.0.0.1:1")
	s.Name, s.Log = "limits", slog.New(slog.NewTextHandler(&log, nil))
	got := call(t, s, "", getAddr) + call(t, s, "", "MASTER LIMITS")
	if got != "_-"+errNoMaster || strings.Count(log.String(), "want=limits") != 1 {
		t.Errorf("replies %q, log %q", got, &log)
	}
}

func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, status := firstOfThree()
		hub := &pubsub.Hub{Wake: func(uint64) bool { return true }, Tell: func([]byte) { t.Error("an event has left its node") }}
		plain, tls := &command.Conn{LocalAddr: "192.0.2.1:1"}, &command.Conn{LocalAddr: "192.0.2.1:2"}
		run(t, hub.Commands(), plain, "SUBSCRIBE +switch-master")
		run(t, hub.Commands(), tls, "PSUBSCRIBE [-+]sdown")
		changes := make(chan struct{})
		go s.Watch(changes, t.Context().Done(), hub.Notify)
		synctest.Wait()
		step := func(what string, leader *store.ClusterNode, from, to string) {
			t.Helper()
			status.Leader = leader
			changes <- struct{}{}
			synctest.Wait()
			var want resp.Writer
			if from != "" {
				want.Value([]any{"message", "+switch-master", "mymaster " + from + " 1 " + to + " 1"})
				want.Value([]any{"pmessage", "[-+]sdown", "+sdown", "master mymaster " + from + " 2"})
			}
			if got, want := string(tls.Inbox.Take(plain.Inbox.Take(nil))), strings.ReplaceAll(string(want.B), "*", ">"); got != want {
				t.Errorf("%s:\n got %q\nwant %q", what, got, want)
			}
		}
		n1, n2, n3 := &status.Nodes[0], &status.Nodes[1], &status.Nodes[2]
		step("a leader whose address is not known yet", &store.ClusterNode{ServerID: "n2", Addr: n2.Addr}, "", "")
		step("its address arrives", n2, "n1", "n2")
		step("nothing new", n2, "", "")
		step("the leader is lost", nil, "", "")
		step("and found before anybody has asked", n2, "", "")
		step("lost again", nil, "", "")
		call(t, s, plain.LocalAddr, getAddr)
		step("and found after this node has named itself", n2, "n1", "n2")
		step("lost for good", nil, "", "")
		step("failover", n3, "n2", "n3")
		step("handover to this node", n1, "n3", "n1")
	})
}

func FuzzEndpoint(f *testing.F) {
	for _, addr := range []string{"a:1", "tls:[::1]:02", ":0", "unix:1", "a b:1"} {
		f.Add(addr)
	}
	f.Fuzz(func(t *testing.T, addr string) {
		e, ok := parseEndpoint(addr)
		if _, err := netip.ParseAddrPort("127.0.0.1:" + e.port); ok && (err != nil || e.port[0] == '0' || strings.ContainsAny(e.host, " \r\n[]")) {
			t.Errorf("%q is read as %+v, which clients cannot use", addr, e)
		}
	})
}
