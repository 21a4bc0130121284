package discovery

import (
	"bytes"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/scripts"
	"github.com/stint-dev/stint/server/internal/handlers/values"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/resptest"
	"github.com/stint-dev/stint/server/resp"
)

// world is node n1 of shard 1, which n2 leads. m1 leads shard 2, which has the upper half of the slots.
type world struct {
	*Cluster
	status *store.ClusterStatus
	shards *store.ShardMap
	other  *store.Shard
}

func newWorld() *world {
	s, status := firstOfThree()
	w := &world{Cluster: &Cluster{Node: s, Addr: "n1:9"}, status: status}
	for i := range status.Nodes {
		status.Nodes[i].ClusterAddr = status.Nodes[i].ServerID + ":9"
	}
	w.elect(1)
	w.shards = &store.ShardMap{Self: 1, SlotOwners: new(store.SlotOwners), Shards: []store.Shard{{ID: 1}, {ID: 2, Nodes: []store.ClusterNode{
		{ServerID: "m2", ClusterAddr: "m2:9", Alive: true}, {ServerID: "m1", ClusterAddr: "m1:9", Alive: true, Leader: true},
	}}}}
	for i := range w.shards.Owner {
		w.shards.Owner[i] = uint16(1 + i/(slot.Count/2))
	}
	w.other = &w.shards.Shards[1]
	w.Shards = func() *store.ShardMap { return w.shards }
	w.Leads = func() bool { return status.Nodes[0].Leader }
	return w
}

// elect makes the node with that index the leader; -1: none.
func (w *world) elect(leader int) {
	w.status.Leader = nil
	for i := range w.status.Nodes {
		n := &w.status.Nodes[i]
		n.Leader = i == leader
		if n.Leader {
			w.status.Leader = n
		}
	}
}

// ask returns the reply to CLUSTER, with #name for the ID of a node.
func (w *world) ask(t *testing.T, sub string) string {
	t.Helper()
	c := command.ConnCtx{Conn: &command.Conn{LocalAddr: "192.0.2.1:9"}, Args: bytes.Fields([]byte("cluster " + sub)), W: resp.Writer{Proto: resp.RESP2}}
	c.Cmd = command.NewTable([]command.Command{{Name: "cluster", Sub: []command.Command{{Name: sub}}}}).Called(c.Args)
	w.NewClient().Run(&c)
	text, _ := resptest.Text(t, c.W.B)
	text = strings.NewReplacer(" :", " ", "[:", "[").Replace(text)
	for _, name := range []string{"n1", "n2", "n3", "m1", "m2", "run"} {
		text = strings.ReplaceAll(text, runID(name), "#"+name)
	}
	return text
}

// The key b is in slot 3300, and a in slot 15495.
func (w *world) redirect(cl *Client, words string) string {
	args := bytes.Fields([]byte(words))
	if r, ok := cl.Redirect(allCommands.Called(args), args); ok {
		return r.Line()
	}
	return ""
}

var allCommands = command.NewTable(append(append(command.StoreCommands(), values.Commands()...), scripts.New().Commands())...)

func TestSlotsAndRedirectsNameOnlyNodesThatServe(t *testing.T) {
	const own, other, toN2, toM1 = "0 8191 n2 n1 n3", " | 8192 16383 m1 m2", "MOVED 3300 n2:9", "MOVED 15495 m1:9"
	const all = "0 16383 n2 n1 n3"
	for _, c := range []struct {
		name        string
		change      func(*world)
		slots, b, a string
	}{
		{"follower", func(*world) {}, own + other, toN2, toM1},
		{"leader", func(w *world) { w.elect(0) }, "0 8191 n1 n2 n3" + other, "", toM1},
		{"one group", func(w *world) { w.shards = nil }, all, toN2, "MOVED 15495 n2:9"},
		{"leader of one group", func(w *world) { w.shards = nil; w.elect(0) }, "0 16383 n1 n2 n3", "", ""},
		{"elected but not deciding yet", func(w *world) { w.elect(0); w.Leads = func() bool { return false } }, "0 8191 n1 n2 n3" + other, "", toM1},
		{"the leader has no port", func(w *world) { w.status.Nodes[1].ClusterAddr = "" }, "0 8191 n1 n3" + other, "", toM1},
		{"the leader has TLS", func(w *world) { w.status.Nodes[1].ClusterAddr = "tls:n2:9" }, "0 8191 n1 n3" + other, "", toM1},
		{"the leader is down", func(w *world) { w.status.Nodes[1].Contact = 0 }, "0 8191 n1 n3" + other, "", toM1},
		{"a replica is down", func(w *world) { w.status.Nodes[2].Contact = 0 }, "0 8191 n2 n1" + other, toN2, toM1},
		{"no leader", func(w *world) { w.elect(-1) }, "", "", toM1},
		{"a stand-in", func(w *world) { w.elect(-1); w.Node.standIn = &w.status.Nodes[2] }, "0 8191 n3 n1 n2" + other, "", toM1},
		{"the other shard is down", func(w *world) { w.other.Down = "gone" }, all, toN2, ""},
		{"it has no ports", func(w *world) { w.other.Nodes[0].ClusterAddr, w.other.Nodes[1].ClusterAddr = "", "" }, all, toN2, ""},
		{"its leader has no port", func(w *world) { w.other.Nodes[1].ClusterAddr = "" }, own + " | 8192 16383 m2", toN2, ""},
		{"it has no leader", func(w *world) { w.other.Nodes[1].Leader, w.other.Nodes[0].Alive = false, false }, own + " | 8192 16383 m1", toN2, ""},
		{"it is not listed", func(w *world) { w.shards.Shards = w.shards.Shards[:1] }, all, toN2, ""},
		{"slots move", func(w *world) { w.shards.Unsettled.Add(3300); w.shards.Unsettled.Add(15495) }, own + other, "", ""},
		{"a single slot", func(w *world) { w.shards.Owner[3300] = 2 },
			"0 3299 n2 n1 n3 | 3300 3300 m1 m2 | 3301 8191 n2 n1 n3" + other, "MOVED 3300 m1:9", toM1},
		{"this shard was removed", func(w *world) {
			w.shards.Shards = w.shards.Shards[1:]
			for i := range w.shards.Owner {
				w.shards.Owner[i] = 2
			}
		}, "0 16383 m1 m2", "MOVED 3300 m1:9", toM1},
		{"IPv6", func(w *world) { w.other.Nodes[1].ClusterAddr = "[2001:db8::1]:9" }, own + " | 8192 16383 2001:db8::1 m2", toN2, "MOVED 15495 2001:db8::1:9"},
	} {
		w := newWorld()
		c.change(w)
		got := w.ask(t, "slots")
		var short []string
		for word := range strings.FieldsSeq(strings.NewReplacer("]]] [", " | ", "[", " ", "]", " ").Replace(got)) {
			if word != "9" && word[0] != '#' {
				short = append(short, word)
			}
		}
		if (c.slots == "" && !strings.Contains(got, errNoTopology)) || (c.slots != "" && strings.Join(short, " ") != c.slots) {
			t.Errorf("%s: slots %s, want %s", c.name, got, c.slots)
		}
		cl := w.NewClient()
		cl.Begin()
		if b, a := w.redirect(cl, "INCR b"), w.redirect(cl, "INCR a"); b != c.b || a != c.a {
			t.Errorf("%s: redirects %q and %q, want %q and %q", c.name, b, a, c.b, c.a)
		}
	}
}

func TestWhichCommandsAreRedirected(t *testing.T) {
	w := newWorld()
	cl := w.NewClient()
	cl.Begin()
	for words, want := range map[string]bool{
		"GET a": true, "GET b": true, "MGET a {a}1": true, "MSET a b {a}1 c": true, "EVAL x 2 a {a}1 b": true, "WATCH a": true, "OBJECT ENCODING a": true,
		"RENAME a {a}1": true, "DEL api:(10.0.0.0/8){a}": true,
		"MGET a b": false, "MSET a a b a": false, "EVAL x 2 a b": false, "EVAL x 0 a": false, "EVAL x 9 a": false, "DBSIZE": false,
		"DEL api:(10.0.0.0/8)alice": false, "LIMIT api a": false, "THROTTLE a 1 1/s": false, "LIMITALL api a 1": false, "OVERRIDE DEL api a": false,
	} {
		if got := w.redirect(cl, words); (got != "") != want {
			t.Errorf("%s: %q", words, got)
		}
	}
	w.elect(0)
	w.shards = nil
	if w.redirect(cl, "GET b") == "" || w.redirect(cl, "GET a") == "" {
		t.Error("the routes have changed within a pipeline")
	}
}

func TestDescriptionsOfTheCluster(t *testing.T) {
	w := newWorld()
	w.status.Nodes[2].Contact, w.shards.Owner[1], w.other.Nodes = 0, 2, w.other.Nodes[1:]
	shardNode := func(name, role, health string) string {
		return "[id #" + name + " port 9 ip " + name + " endpoint " + name + " role " + role + " replication-offset 0 health " + health + "]"
	}
	for sub, want := range map[string]string{
		"myid": "#n1",
		"nodes": "#n2 n2:9@0 master - 0 0 1 connected 0 2-8191\n#n1 n1:9@0 myself,slave #n2 0 0 1 connected\n" +
			"#n3 n3:9@0 slave,fail #n2 0 0 1 disconnected\n#m1 m1:9@0 master - 0 0 2 connected 1 8192-16383\n",
		"shards": "[[slots [0 0 2 8191] nodes [" + shardNode("n2", "master", "online") + " " + shardNode("n1", "replica", "online") + " " +
			shardNode("n3", "replica", "fail") + "]] [slots [1 1 8192 16383] nodes [" + shardNode("m1", "master", "online") + "]]]",
		"info": "cluster_state:ok\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:16384\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n" +
			"cluster_known_nodes:4\r\ncluster_size:2\r\ncluster_current_epoch:2\r\ncluster_my_epoch:1\r\n",
	} {
		if got := w.ask(t, sub); got != want {
			t.Errorf("%s:\n%q, want\n%q", sub, got, want)
		}
	}
	single := &world{Cluster: &Cluster{Node: listening("0.0.0.0:1"), TLS: true}}
	if got, want := single.ask(t, "slots"), "[[0 16383 [192.0.2.1 9 #run []]]]"; got != want {
		t.Errorf("a single node on a wildcard: %s, want %s", got, want)
	}
	if got := single.ask(t, "shards"); !strings.Contains(got, "tls-port 9") {
		t.Errorf("with TLS: %s", got)
	}
}

func TestPublicAddr(t *testing.T) {
	for _, c := range []struct{ bound, advertise, raft, want string }{
		{"192.0.2.1:9", "", "r:1", "192.0.2.1:9"},
		{"0.0.0.0:9", "", "r:1", "r:9"},
		{"tls:[::]:9", "", "[2001:db8::1]:1", "tls:[2001:db8::1]:9"},
		{"0.0.0.0:9", "", "", ""},
		{"127.0.0.1:9", "", "", "127.0.0.1:9"},
		{"127.0.0.1:9", "", "localhost:1", "127.0.0.1:9"},
		{"127.0.0.1:9", "", "r:1", ""},
		{"0.0.0.0:9", "localhost:8", "r:1", "localhost:8"},
		{"tls:0.0.0.0:9", "name:8", "r:1", "tls:name:8"},
		{"tls:0.0.0.0:9", "tls:name:8", "", "tls:name:8"},
	} {
		bare, tls := strings.CutPrefix(c.bound, "tls:")
		tcp := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(bare))
		var bound net.Addr = tcp
		if tls {
			bound = network.TLSAddr{TCPAddr: tcp}
		}
		if got := PublicAddr(bound, c.advertise, c.raft); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
