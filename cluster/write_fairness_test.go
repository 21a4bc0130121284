package cluster

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// runAll runs commands as a session does: what a batch leaves undone is the next
// one. It returns all replies, and the most bytes of them that one batch had.
func runAll(t *testing.T, g *Group, lines ...string) (replies string, most int) {
	t.Helper()
	for rest := batchOf(lines...).Requests; len(rest) > 0; {
		done := make(chan struct{})
		b := &store.Batch{Requests: rest, Done: func(*store.Batch) { close(done) }}
		if !g.Run(b) {
			<-done
		}
		if b.Outcome != store.Decided || len(b.Requests) == 0 {
			t.Errorf("with %d commands left: outcome %v, %s", len(rest), b.Outcome, b.Why)
			return replies, most
		}
		rest = rest[len(b.Requests):]
		replies += string(b.Out)
		most = max(most, len(b.Out))
	}
	return replies, most
}

// TestNoClientHoldsUpTheOthers has a pipeline that takes a second, and a single decision
// behind it, wait for an entry that is being written.
func TestNoClientHoldsUpTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var naps atomic.Int64
		l := &slowLog{memLog: newMemLog()}
		n := newNode(t, "solo", func(c *Config) {
			c.Log, c.Executor = l, words{&naps}
			c.Now = func() time.Time { return time.Now().Add(time.Duration(naps.Load())) }
		})
		n.start()
		defer func() { n.stop(); time.Sleep(time.Minute) }()
		do(n.Group, "take k 1")
		synctest.Wait()
		gate := make(chan struct{})
		l.mu.Lock()
		l.gate = gate
		l.mu.Unlock()
		var clients sync.WaitGroup
		clients.Go(func() { do(n.Group, "take k 1") })
		synctest.Wait()
		clients.Go(func() {
			if got, _ := runAll(t, n.Group, slices.Repeat([]string{"nap 1"}, 1000)...); got != strings.Repeat("rested;", 1000) {
				t.Errorf("%d bytes of replies to the pipeline", len(got))
			}
		})
		synctest.Wait()
		single := batchOf("take k 1")
		clients.Add(1)
		single.Done = func(b *store.Batch) {
			defer clients.Done()
			if waited := time.Duration(naps.Load()); string(b.Out) != "1 999997;" || waited > 5*maxRoundTime {
				t.Errorf("the decision behind the pipeline is %q after %v", b.Out, waited)
			}
		}
		n.Run(single)
		synctest.Wait()
		l.mu.Lock()
		l.gate = nil
		l.mu.Unlock()
		close(gate)
		clients.Wait()
	})
}

// TestNobodyWaitsForManyScripts has a single decision wait behind ten scripts of 100 ms.
func TestNobodyWaitsForManyScripts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var naps atomic.Int64
		l := &slowLog{memLog: newMemLog()}
		n := newNode(t, "solo", func(c *Config) {
			c.Log, c.Executor = l, words{&naps}
			c.Now = func() time.Time { return time.Now().Add(time.Duration(naps.Load())) }
		})
		n.start()
		defer func() { n.stop(); time.Sleep(time.Minute) }()
		do(n.Group, "take k 1")
		synctest.Wait()
		gate := make(chan struct{})
		l.mu.Lock()
		l.gate = gate
		l.mu.Unlock()
		var clients sync.WaitGroup
		run := func(line string, atomic bool, check func(out string)) {
			b := batchOf(line)
			b.Atomic = atomic
			b.Done = func(b *store.Batch) { check(string(b.Out)); clients.Done() }
			clients.Add(1)
			n.Run(b)
			synctest.Wait()
		}
		run("take k 1", false, func(string) {})
		for range 10 {
			run("nap 100", true, func(out string) {
				if out != "rested;" {
					t.Errorf("a script replies %q", out)
				}
			})
		}
		run("take k 1", false, func(out string) {
			if waited := time.Duration(naps.Load()); out != "1 999997;" || waited > 100*time.Millisecond {
				t.Errorf("the decision behind the scripts is %q after %v", out, waited)
			}
		})
		l.mu.Lock()
		l.gate = nil
		l.mu.Unlock()
		close(gate)
		clients.Wait()
	})
}

// TestEntriesAreOfASizeThatNodesCanWrite has a pipeline of large values fill several entries, and
// one that is too large for any refused: it would be sent to the other nodes for ever.
func TestEntriesAreOfASizeThatNodesCanWrite(t *testing.T) {
	n := newNode(t, "solo", nil)
	n.start()
	defer n.stop()
	var lines []string
	for i := range 10 {
		lines = append(lines, fmt.Sprintf("put k%d %s", i, strings.Repeat("x", 1<<20)))
	}
	if got, _ := runAll(t, n.Group, lines...); got != strings.Repeat("put;", 10) {
		t.Errorf("ten values of a MiB: %q", got)
	}
	got, _ := runAll(t, n.Group, "put large "+strings.Repeat("x", maxEntryBytes), "put small x")
	if got != engine.ErrTooLarge.Error()+";put;" {
		t.Errorf("one of the size of an entry: %q", got)
	}
}

func TestFairOrder(t *testing.T) {
	const slowScript, quickScript = 1, 2
	pipeline := func(size int) *pendingBatch { return &pendingBatch{size: size, ran: size} }
	script := func(hash uint64) *pendingBatch { return &pendingBatch{size: 1, ran: 1, scripted: true, script: hash} }

	t.Run("a check overtakes pipelines until the last of them", func(t *testing.T) {
		var s scheduler
		var queue []*pendingBatch
		for range 200 {
			queue = append(queue, pipeline(64))
		}
		for queue, _ = s.planRound(queue); len(queue) > 0; queue = queue[2:] {
			check := pipeline(1)
			queue, _ = s.planRound(append(queue, check))
			if !slices.Contains(queue[:2], check) {
				t.Fatalf("it is number %d of %d", slices.Index(queue, check), len(queue))
			}
			s.recordRunTime(queue[0], 0)
			s.recordRunTime(queue[1], 0)
		}
	})
	t.Run("checks do not starve a pipeline", func(t *testing.T) {
		var s scheduler
		deep := pipeline(1000)
		for queue, n := []*pendingBatch{deep}, 0; slices.Contains(queue, deep); n++ {
			for len(queue) < 100 {
				queue = append(queue, pipeline(1))
			}
			queue, _ = s.planRound(queue)
			s.recordRunTime(queue[0], 0)
			if n > 3*1000 {
				t.Fatal("it still waits")
			}
			queue = queue[1:]
		}
	})
	t.Run("checks do not starve a slow script", func(t *testing.T) {
		var s scheduler
		s.recordRunTime(script(slowScript), 20*time.Millisecond)
		slow := script(slowScript)
		for n := 0; ; n++ {
			first, _ := s.planRound([]*pendingBatch{slow, pipeline(100)})
			if first[0] == slow {
				break
			}
			s.recordRunTime(first[0], 0)
			if n > 20_000/100 {
				t.Fatal("it still waits after the others have had as much time as it took")
			}
		}
	})
	t.Run("a quick script overtakes slow ones, and does not share their round", func(t *testing.T) {
		var s scheduler
		s.recordRunTime(script(slowScript), 200*time.Millisecond)
		slow, quick := []*pendingBatch{script(slowScript), script(slowScript)}, script(quickScript)
		if first, later := s.planRound(append(slices.Clone(slow), quick)); !slices.Equal(first, []*pendingBatch{quick}) || !slices.Equal(later, slow) {
			t.Fatalf("%d first and %d later", len(first), len(later))
		}
		if first, _ := s.planRound(slices.Clone(slow)); !slices.Equal(first, slow[:1]) {
			t.Errorf("%d slow scripts run when nothing else waits", len(first))
		}
		s.recordRunTime(slow[0], time.Microsecond)
		if first, _ := s.planRound([]*pendingBatch{quick, slow[1]}); len(first) != 2 {
			t.Error("a script still counts as slow after a quick run")
		}
	})
}

// A script's limit is on its CPU time, so on a busy machine it can take longer than the time for a decision.
func TestASlowScriptIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		time.Sleep(5 * time.Second)
		g, resume := s.node(s.leader()), make(chan struct{})
		if err := g.pauseProposer(t.Context(), resume); err != nil {
			t.Fatal(err)
		}
		// A real script would hold the apply lock, and virtual time stops while somebody waits for that.
		g.deadlines.self.executing.Store(true)
		var clients sync.WaitGroup
		for _, n := range s.nodes {
			clients.Go(func() {
				if why, o := do(n.Group, "take k 1"); o != store.Decided {
					t.Errorf("at %s: outcome %v, %s", n.name, o, why)
				}
			})
		}
		time.Sleep(3 * g.cfg.DecisionTimeout)
		g.deadlines.self.recordProgress()
		close(resume)
		clients.Wait()
	})
}

// narrowLog writes a MiB a second.
type narrowLog struct{ *memLog }

func (l narrowLog) StoreLogs(ls []*raft.Log) error {
	for _, e := range ls {
		time.Sleep(time.Duration(len(e.Data)) * time.Second >> 20)
	}
	return l.memLog.StoreLogs(ls)
}

func TestEntriesStayQuickToCommitOnASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, "solo", func(c *Config) { c.Log = narrowLog{newMemLog()} })
		n.start()
		defer func() { n.stop(); time.Sleep(time.Minute) }()
		do(n.Group, "take k 1")
		var clients sync.WaitGroup
		for i := range 100 {
			clients.Go(func() {
				if why, o := do(n.Group, fmt.Sprintf("put k%d %s", i, strings.Repeat("x", 20<<10))); o != store.Decided {
					t.Errorf("outcome %v, %s", o, why)
				}
			})
		}
		clients.Wait()
	})
}

// slowKey is words, except that a command on the key "slow" takes time.
type slowKey struct {
	words
	takes time.Duration
}

func (s slowKey) Execute(tx *engine.Tx, requests []store.Request, out []byte) ([]byte, int) {
	if string(requests[0].Args[1]) == "slow" {
		time.Sleep(s.takes)
	}
	return s.words.Execute(tx, requests, out)
}

// On a single node nobody waits for the apply lock, so the script can really run, unlike in TestASlowScriptIsNoOutage.
func TestACheckOutwaitsARunningScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 50 * time.Millisecond
		n := newNode(t, "solo", func(c *Config) { c.DecisionTimeout, c.Executor = timeout, slowKey{takes: 3 * timeout} })
		n.start()
		defer func() { n.stop(); time.Sleep(time.Minute) }()
		takeKeys(t, n.Group, "k", 1)
		var script sync.WaitGroup
		script.Go(func() { atomically(n.Group, "take slow 1") })
		synctest.Wait()
		if why, o := do(n.Group, "take k 1"); o != store.Decided {
			t.Errorf("outcome %v, %s", o, why)
		}
		script.Wait()
	})
}
