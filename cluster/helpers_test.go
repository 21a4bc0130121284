package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
)

// Keys of a node's identity in the stable store, for tests that prepare or copy a disk.
var (
	keyNode        = []byte("stint/node")
	keyIncarnation = []byte("stint/incarnation")
	keyCluster     = []byte("stint/cluster")
)

// memLog is a log in memory.
type memLog struct {
	*raft.InmemStore
	bytes atomic.Int64
}

func newMemLog() *memLog { return &memLog{InmemStore: raft.NewInmemStore()} }

func (m *memLog) StoreLogs(ls []*raft.Log) error {
	for _, l := range ls {
		m.bytes.Add(int64(len(l.Data)))
	}
	return m.InmemStore.StoreLogs(ls)
}

func (m *memLog) Bytes() int64  { return m.bytes.Load() }
func (m *memLog) Close() error  { return nil }
func (m *memLog) Store() string { return "wal" }

// words are the commands of the test's executor: "take key cost" of a bucket of
// capacity 100 that fills by one an hour, "undo key cost", which takes and undoes it, "peek key",
// "put key text", "panic", "nap ms" and "long bytes".
type words struct {
	naps *atomic.Int64 // ns that naps have taken: nobody sleeps
}

var slowLimit = limit.BucketLimit{Capacity: 1_000_000, Rate: limit.Rate{Count: 1, Period: 3_600e9}}

func (w words) Execute(tx *engine.Tx, requests []store.Request, out []byte) ([]byte, int) {
	before := len(out)
	for i := range requests {
		a := requests[i].Args
		switch string(a[0]) {
		case "take":
			cost, _ := limit.ParseUnits(a[2])
			r, err := tx.Throttle(a[1], slowLimit, cost, limit.Consume)
			if err != nil {
				out = fmt.Appendf(out, "%v;", err)
				continue
			}
			out = fmt.Appendf(out, "%d %d;", r.Allowed, r.Remaining)
		case "undo":
			cost, _ := limit.ParseUnits(a[2])
			tx.Savepoint(func() bool {
				r, _ := tx.Throttle(a[1], slowLimit, cost, limit.Consume)
				out = fmt.Appendf(out, "%d undone;", r.Remaining)
				return false
			})
		case "peek":
			r, _ := tx.Throttle(a[1], slowLimit, 0, limit.Peek)
			out = fmt.Appendf(out, "%d;", r.Remaining)
		case "put":
			if err := tx.Set(a[1], a[2], engine.Forever); err != nil {
				out = fmt.Appendf(out, "%v;", err)
				continue
			}
			out = append(out, "put;"...)
		case "panic":
			panic("a fault on purpose")
		case "nap":
			ms, _ := limit.ParseUnits(a[1])
			w.naps.Add(ms * 1e6)
			out = append(out, "rested;"...)
		case "long":
			n, _ := limit.ParseUnits(a[1])
			out = append(out, bytes.Repeat([]byte("x"), int(n))...)
			if len(out)-before >= store.ReplyBytes {
				return out, i + 1
			}
		}
	}
	return out, len(requests)
}

func batchOf(lines ...string) *store.Batch {
	b := &store.Batch{}
	for _, l := range lines {
		r := store.Request{Proto: 2}
		for w := range strings.FieldsSeq(l) {
			r.Args = append(r.Args, []byte(w))
		}
		b.Requests = append(b.Requests, r)
	}
	return b
}

// do runs a batch and waits for its end.
func do(g *Group, lines ...string) (string, store.Outcome) { return wait(g, batchOf(lines...)) }

// atomically is do for an Atomic batch.
func atomically(g *Group, lines ...string) (string, store.Outcome) {
	b := batchOf(lines...)
	b.Atomic = true
	return wait(g, b)
}

func wait(g *Group, b *store.Batch) (string, store.Outcome) {
	done := make(chan struct{})
	b.Done = func(*store.Batch) { close(done) }
	if !g.Run(b) {
		<-done
	}
	if b.Outcome != store.Decided {
		return b.Why, b.Outcome
	}
	return string(b.Out), b.Outcome
}

func testLogger(t testing.TB) *slog.Logger {
	if os.Getenv("STINT_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return slog.New(slog.DiscardHandler)
}

// node is a Group with what it needs, so that it can be stopped and started again.
type node struct {
	t     testing.TB
	name  string
	ks    *engine.Keyspace
	log   *memLog
	snaps *memSnapshots
	addr  string
	conf  func(*Config)
	*Group

	live atomic.Pointer[Group] // Group, for who may come while it is started
}

func newNode(t testing.TB, name string, conf func(*Config)) *node {
	return &node{t: t, name: name, log: newMemLog(), snaps: newMemSnapshots(), conf: conf}
}

func (n *node) start() {
	n.t.Helper()
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		n.t.Fatal(err)
	}
	n.ks = ks
	c := Config{
		NodeID: n.name, Keyspace: ks, Executor: words{}, Log: n.log, Snapshots: n.snaps, Dir: n.t.TempDir(),
		Lookup:          func([][]byte) (int32, bool) { return 0, true },
		DecisionTimeout: 2 * time.Second, ElectionTimeout: 300 * time.Millisecond,
		Logger: testLogger(n.t).With("node", n.name),
		Fatal:  func(err error) { n.t.Errorf("node %s: %v", n.name, err) },
	}
	if n.conf != nil {
		n.conf(&c)
	}
	n.Group, err = Open(c)
	if err != nil {
		n.t.Fatal(err)
	}
	n.live.Store(n.Group)
}

func (n *node) stop() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	err := n.Group.Close(ctx)
	if _, simulated := n.cfg.transport.(*simPort); simulated && errors.Is(err, context.DeadlineExceeded) {
		// Closing the real port ends its calls. This transport waits them out: a snapshot for 5 s each way.
		rest, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		err = n.Group.Close(rest)
	}
	if err != nil {
		n.t.Errorf("stop %s: %v", n.name, err)
	}
}

// openPort returns the Raft port of a node on a simulated network.
func openPort(t testing.TB, host *testnet.Host, addr string, join []string) *PortConfig {
	t.Helper()
	l, err := host.Listen(context.Background(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return &PortConfig{Listener: l, Dial: host.Dial, Advertise: addr, Join: join, Expect: len(join)}
}

// newCluster starts n nodes that found a cluster.
func newCluster(t testing.TB, network *testnet.Network, n int, conf func(*Config)) []*node {
	t.Helper()
	var nodes []*node
	var join []string
	for range n {
		join = append(join, network.Addr())
	}
	for i, addr := range join {
		nd := newNode(t, fmt.Sprint("n", i+1), func(c *Config) {
			c.Port = openPort(t, network.Host(c.NodeID), addr, join)
			if conf != nil {
				conf(c)
			}
		})
		nd.addr = addr
		nodes = append(nodes, nd)
		nd.start()
	}
	t.Cleanup(func() {
		for _, n := range nodes {
			n.stop()
		}
	})
	return nodes
}

// leaderOf waits for a node that decides.
func leaderOf(t testing.TB, nodes []*node) *node {
	t.Helper()
	var leader *node
	testnet.Eventually(t, "a leader", func() bool {
		for _, n := range nodes {
			if n.isReady() && n.term.Load() != 0 {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}
