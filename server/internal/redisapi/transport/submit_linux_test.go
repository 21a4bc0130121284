package transport

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// heldStore answers submitted batches when the test says so.
type heldStore struct {
	t      *testing.T
	server *Server
	addr   string
	dialed uint64

	batches chan *heldBatch // as they are submitted

	mu      sync.Mutex
	queued  int
	commits []int  // batches that shared each commit
	cuts    []bool // of each Flush
}

type heldBatch struct {
	done     chan struct{}
	answered func()
}

func (b *heldBatch) answer() {
	close(b.done)
	b.answered()
}

// heldSession submits the pipelines that begin with ECHO.
type heldSession struct {
	toy
	store *heldStore
	batch *heldBatch
}

func (s *heldSession) Submit(_ bool, answered func()) bool {
	if string(s.pending[0][0]) != "ECHO" {
		return false
	}
	s.batch = &heldBatch{done: make(chan struct{}), answered: answered}
	s.store.mu.Lock()
	s.store.queued++
	s.store.mu.Unlock()
	s.store.batches <- s.batch
	return true
}

func (s *heldSession) Flush(out []byte, cut bool) ([]byte, bool, error) {
	if s.batch != nil {
		<-s.batch.done
		s.batch = nil
	}
	s.store.mu.Lock()
	s.store.cuts = append(s.store.cuts, cut)
	s.store.mu.Unlock()
	return s.toy.Flush(out, cut)
}

func newHeldStore(t *testing.T) *heldStore {
	h := &heldStore{t: t, batches: make(chan *heldBatch, 1000)}
	h.server = newServer(t, Options{
		NewSession: func(ConnInfo) Session { return &heldSession{open: true, store: h} },
		FlushWaits: true,
		StartCommit: func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.commits, h.queued = append(h.commits, h.queued), 0
			return true
		},
	})
	h.server.o.Loops, h.server.initialRounds, h.server.minBackoff = 1, 0, maxBackoffRounds
	h.addr = onLoopback(t, h.server)
	return h
}

// connect returns a client whose connection is on the loop.
func (h *heldStore) connect() (*client, *conn) {
	h.t.Helper()
	c := dial(h.t, h.addr)
	h.dialed++
	testnet.Eventually(h.t, "the connection is on the loop", func() bool {
		served := h.server.connByID(h.dialed)
		return served != nil && isOnLoop(served)
	})
	return c, h.server.connByID(h.dialed)
}

func isOnLoop(c *conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fd != 0
}

func (h *heldStore) next() *heldBatch {
	h.t.Helper()
	select {
	case b := <-h.batches:
		return b
	case <-time.After(patience):
		h.t.Fatal("no batch was submitted")
		return nil
	}
}

// whileLoopIsBusy runs f, so that the loop finds all that f sends at once.
func (h *heldStore) whileLoopIsBusy(f func()) {
	busy, free := make(chan struct{}), make(chan struct{})
	defer close(free)
	h.server.loops.postToAll(func(*eventLoop) {
		close(busy)
		<-free
	})
	<-busy
	f()
}

// sendWhole returns when the server's socket has all the input.
func sendWhole(c *client, input string) {
	c.send(input)
	testnet.Eventually(c.t, "the input has arrived", func() bool { return unackedBytes(c.Conn) == 0 })
}

func bulk(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }

func TestReadyConnectionsShareACommit(t *testing.T) {
	h := newHeldStore(t)
	var clients []*client
	for range 20 {
		c, _ := h.connect()
		clients = append(clients, c)
	}
	h.whileLoopIsBusy(func() {
		for i, c := range clients {
			sendWhole(c, fmt.Sprintf("ECHO %d\r\n", i))
		}
	})
	for range clients {
		h.next().answer()
	}
	for i, c := range clients {
		c.want(bulk(fmt.Sprint(i)))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if fmt.Sprint(h.commits) != "[20]" {
		t.Errorf("the commits had %v batches, want one with all", h.commits)
	}
}

func TestAStalledBatchHoldsUpNoOtherConnection(t *testing.T) {
	h := newHeldStore(t)
	stalled, _ := h.connect()
	other, served := h.connect()
	stalled.send("ECHO first\r\n")
	late := h.next()
	for _, word := range []string{"second", "third"} { // they must not take the memory of the first
		other.send("ECHO " + word + "\r\n")
		h.next().answer()
		other.want(bulk(word))
	}
	late.answer()
	stalled.want(bulk("first"))
	if !isOnLoop(served) {
		t.Error("the other connection has left the loop")
	}
}

func TestAConnectionLeavesTheLoopWithItsBatchUnderWay(t *testing.T) {
	for name, c := range map[string]struct {
		cause func(*heldStore, *client)
		rest  string
	}{
		"it sends more":         {func(_ *heldStore, c *client) { c.send("ond\r\nQUIT\r\n") }, bulk("second") + "+OK\r\n"},
		"it closes its side":    {func(_ *heldStore, c *client) { _ = c.Conn.(interface{ CloseWrite() error }).CloseWrite() }, ""},
		"the server is stopped": {func(h *heldStore, _ *client) { go h.server.Shutdown(context.Background()) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHeldStore(t)
			client, served := h.connect()
			client.send("ECHO first\r\nECHO sec")
			batch := h.next()
			c.cause(h, client)
			testnet.Eventually(t, "a goroutine has the connection", func() bool { return !isOnLoop(served) })
			batch.answer()
			if got, want := client.end(), bulk("first")+c.rest; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			testnet.Eventually(t, "nothing waits", func() bool { return h.server.flushing.Load() == 0 })
		})
	}
}

func TestAConnectionThatWaitsForACommitIsNotIdle(t *testing.T) {
	h := newHeldStore(t)
	c, _ := h.connect()
	c.send("ECHO late\r\n")
	batch := h.next()
	h.server.SetIdleTimeout(time.Hour)
	looked := make(chan struct{})
	h.server.loops.postToAll(func(l *eventLoop) {
		l.sweepIdleConns(l.now.Add(2*time.Hour), 0)
		close(looked)
	})
	<-looked
	batch.answer()
	c.want(bulk("late"))
}

// The rest of a pipeline must not run after CLUSTERDOWN, even if a slot ends exactly between two commands.
func TestAPipelineThatFillsASlotIsCut(t *testing.T) {
	h := newHeldStore(t)
	c, _ := h.connect()
	const command = "ECHO 123456789\r\n"
	count := bufSmall/len(command) + 1
	h.whileLoopIsBusy(func() { sendWhole(c, strings.Repeat(command, count)) })
	c.want(strings.Repeat(bulk("123456789"), count))
	h.mu.Lock()
	defer h.mu.Unlock()
	if fmt.Sprint(h.cuts) != "[true false]" {
		t.Errorf("the batches were cut: %v, want only the first of two", h.cuts)
	}
}

func TestALoopLeavesAFloodOfPipelinesToGoroutines(t *testing.T) {
	h := newHeldStore(t)
	word := strings.Repeat("x", bufSmall/2)
	var flood []*client
	for len(flood)*len("ECHO "+word+"\r\n") <= maxInFlightBytes {
		c, _ := h.connect()
		flood = append(flood, c)
	}
	// The clients send together, because the loop pauses for a commit after each round of reads.
	for _, c := range flood {
		c.send("ECHO " + word + "\r\n")
	}
	var waiting []*heldBatch
	for range flood {
		waiting = append(waiting, h.next())
	}
	deep, deepServed := h.connect()
	deep.send("ECHO " + word + "\r\n")
	deep.want(bulk(word))
	quiet, quietServed := h.connect()
	quiet.send("ECHO quiet\r\n")
	h.next().answer()
	quiet.want(bulk("quiet"))
	if isOnLoop(deepServed) || !isOnLoop(quietServed) {
		t.Errorf("on the loop: the pipeline %v, the single command %v; want only the latter", isOnLoop(deepServed), isOnLoop(quietServed))
	}
	for _, b := range waiting {
		b.answer()
	}
}
