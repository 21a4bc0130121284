package session

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/discovery"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/resp"
)

// recorder is a store that keeps what it runs.
type recorder struct {
	store.Store // nil: only Run is called

	batches  []string
	ownShard bool
}

func (r *recorder) Run(b *store.Batch) bool {
	var all []string
	for _, q := range b.Requests {
		all = append(all, string(bytes.Join(q.Args, []byte(" "))))
		if string(q.Args[0]) == "WATCH" {
			b.Out = append(b.Out, "*1\r\n$1\r\nm\r\n"...)
		} else {
			b.Out = append(b.Out, "+ran\r\n"...)
		}
	}
	r.batches, r.ownShard = append(r.batches, strings.Join(all, ";")), b.OwnShard
	return true
}

// onClusterPort returns a session on the shard that has the key b. The key a is on another.
func onClusterPort(t testing.TB, leads bool) (*Session, *recorder, *introspect.Server) {
	_, _, server := fated(t, policy.FailError)
	fullCluster{}.attach(server)
	r := new(recorder)
	server.Asker.Store = r
	m := &store.ShardMap{Self: 1, SlotOwners: new(store.SlotOwners), Shards: []store.Shard{
		{ID: 1}, {ID: 2, Nodes: []store.ClusterNode{{ServerID: "m", ClusterAddr: "m:9", Leader: true, Alive: true}}},
	}}
	for i := range m.Owner {
		m.Owner[i] = uint16(1 + i/(slot.Count/2))
	}
	status := store.ClusterStatus{ServerID: "self", Nodes: []store.ClusterNode{{ServerID: "n", ClusterAddr: "n:9", Leader: true, Alive: true}}}
	return New(server, Info{ID: 2, Addr: "c", LocalAddr: "s", Cluster: &discovery.Cluster{
		Node:  &discovery.Sentinel{Status: func() store.ClusterStatus { return status }},
		Leads: func() bool { return leads }, Shards: func() *store.ShardMap { return m },
	}}), r, server
}

// gist returns the first word of each reply.
func gist(replies string) string {
	var all []string
	for b := []byte(replies); len(b) > 0; b = b[resp.ReplySize(b):] {
		all = append(all, string(b[1:bytes.IndexAny(b, " \r")]))
	}
	return strings.Join(all, " ")
}

func TestRedirectsInPipelinesAndTransactions(t *testing.T) {
	for _, c := range []struct {
		leads       bool
		lines, want string
		batches     int
	}{
		{true, "INCR b;INCR b;INCR a;LIMIT p a;INCR b", "ran ran MOVED ran ran", 2},
		{true, "EVAL x 1 b;MULTI;INCR b;EXEC;EVAL x 1 b;EVAL x 1 a", "ran OK QUEUED ran ran MOVED", 1},
		{true, "MULTI;INCR a;LIMIT p b;PING;INCR b;EXEC;INCR b", "OK MOVED MOVED MOVED MOVED EXECABORT ran", 1},
		{true, "MULTI;INCR a;NOSUCH;MULTI;DISCARD;MULTI;INCR b;EXEC", "OK MOVED ERR ERR OK OK QUEUED ran", 1},
		{true, "MULTI;INCR a;RESET;INCR b;INCR a", "OK MOVED RESET ran MOVED", 1},
		{true, "MULTI;LIMIT p a;INCR a;EXEC;INCR a", "OK QUEUED QUEUED ran MOVED", 1},
		{true, "MULTI;INCR b;INCR a;EXEC", "OK QUEUED QUEUED ran", 1},
		{true, "MULTI;NOSUCH;INCR a;EXEC", "OK ERR QUEUED EXECABORT", 0},
		{true, "WATCH a;WATCH b;GET a;MULTI;INCR a;EXEC;GET a", "MOVED OK ran OK QUEUED ran MOVED", 3},
		{false, "GET b;READONLY;GET b;INCR b;GET a;READWRITE", "MOVED OK ran MOVED MOVED OK", 1},
		{false, "READONLY;READWRITE;GET b;READONLY;RESET;GET b", "OK OK MOVED OK RESET MOVED", 0},
		{true, "SELECT 0;SELECT 1;ASKING;CLUSTER KEYSLOT {a}b;CLUSTER FAILOVER", "OK ERR OK 15495 ERR", 0},
	} {
		s, r, _ := onClusterPort(t, c.leads)
		if got, end := send(s, strings.Split(c.lines, ";")...); gist(got) != c.want || end || len(r.batches) != c.batches {
			t.Errorf("%s: %s in batches %q, want %s in %d", c.lines, gist(got), r.batches, c.want, c.batches)
		}
	}
}

// Wherever a pipeline is cut, each command either runs once or gets MOVED, and a transaction does so as a whole.
func TestWhatIsRedirectedDoesNotRun(t *testing.T) { redirectRandomPipelines(t, 12) }

func redirectRandomPipelines(t *testing.T, seeds uint64) {
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		s, r, _ := onClusterPort(t, seed%4 > 0)
		var lines []string
		add := func() {
			format := []string{"INCR {%c}%d.", "EVAL x 1 {%c}%d.", "LIMIT p {%c}%d.", "HGETALL {%c}%d."}[random.IntN(4)]
			lines = append(lines, fmt.Sprintf(format, "abb"[random.IntN(3)], len(lines)))
		}
		for range 12 {
			if random.IntN(3) > 0 {
				add()
				continue
			}
			lines = append(lines, "MULTI")
			for range 1 + random.IntN(3) {
				add()
			}
			lines = append(lines, "EXEC")
		}
		replies := ""
		for part := range slices.Chunk(lines, 1+random.IntN(len(lines))) {
			got, _ := send(s, part...)
			replies += got
		}
		got, ran, multi := strings.Fields(gist(replies)), strings.Join(r.batches, ";"), -1
		for i, line := range lines {
			_, key, _ := strings.Cut(line, "{")
			moved := got[i] == "MOVED"
			switch {
			case line == "MULTI":
				multi = i
			case line == "EXEC":
				if (got[i] == "EXECABORT") != (got[multi+1] == "MOVED") {
					t.Fatalf("seed %d: EXEC at %d of %q: %v", seed, i, lines, got)
				}
				multi = -1
			case moved == (strings.Count(ran, key) == 1), multi >= 0 && got[i] != got[multi+1],
				(multi < 0 || i == multi+1) && moved != (!strings.HasPrefix(line, "LIMIT") && (key[0] == 'a' || seed%4 == 0)):
				t.Fatalf("seed %d: %s of %q: %v, and the store ran %s", seed, line, lines, got, ran)
			}
		}
	}
}

func TestThePortsDoNotAffectEachOther(t *testing.T) {
	cluster, r, server := onClusterPort(t, true)
	ordinary := New(server, Info{ID: 3, Addr: "c", LocalAddr: "s"})
	send(cluster, "RESET")
	for _, c := range []struct{ line, onCluster, onOrdinary string }{
		{"HELLO", "$7\r\ncluster\r\n", "standalone"},
		{"INFO server", "redis_mode:cluster", "redis_mode:standalone"},
		{"INCR a", "-MOVED 15495 m:9\r\n", "+ran"},
		{"SELECT 1", "not allowed in cluster mode", "+OK"},
		{"CLUSTER MYID", "$40", "cluster support disabled"},
		{"COMMAND INFO limitall", "fast\r\n:2\r\n:2\r\n:1\r\n", "movablekeys\r\n:2\r\n:-2\r\n:3\r\n"},
	} {
		if got, _ := send(cluster, c.line); !strings.Contains(got, c.onCluster) {
			t.Errorf("%s on the Cluster port: %q", c.line, got)
		}
		if got, _ := send(ordinary, c.line); !strings.Contains(got, c.onOrdinary) {
			t.Errorf("%s on the ordinary port: %q", c.line, got)
		}
	}
	for _, s := range []*Session{cluster, ordinary} {
		send(s, "DBSIZE")
		if r.ownShard != (s == cluster) {
			t.Errorf("OwnShard is %v", r.ownShard)
		}
	}
}

func TestARedirectNeedsALogin(t *testing.T) {
	s, _, server := onClusterPort(t, true)
	server.Password.Set([]byte("secret"))
	if got, _ := send(s, "RESET", "INCR a", "CLUSTER SLOTS", "AUTH secret", "INCR a"); gist(got) != "RESET NOAUTH NOAUTH OK MOVED" {
		t.Errorf("%q", got)
	}
}
