package upstream

import (
	"bufio"
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

const timeout = 500 * time.Millisecond

// mock is the nodes a and b of an upstream, in memory, so that tests run in virtual time.
type mock struct {
	*Store
	reply atomic.Pointer[func(node string, words []string) string] // "": as usual; "hang": nothing more is read
	sent  atomic.Int64                                             // decisions that have arrived
	open  atomic.Int64                                             // connections that the store has not closed
}

// countedSocket keeps mock.open up to date.
type countedSocket struct {
	net.Conn
	open *atomic.Int64
}

func (c countedSocket) Close() error {
	c.open.Add(-1)
	return c.Conn.Close()
}

func (m *mock) replies(f func(node string, words []string) string) { m.reply.Store(&f) }

func (m *mock) serve(node string, c net.Conn, end <-chan struct{}) {
	defer c.Close()
	for r := bufio.NewReader(c); ; {
		command, err := resp.Read(r)
		if err != nil {
			return
		}
		var words []string
		for _, w := range command.Items {
			words = append(words, w.Text)
		}
		reply := (*m.reply.Load())(node, words)
		if words[0] == "LIMIT" {
			m.sent.Add(1)
		}
		switch {
		case reply == "hang":
			<-end
			return
		case reply == "cut":
			return
		case reply == "" && words[0] == "POLICY" && len(words) > 2:
			reply = sinceReply(0, "token", words[3])
		case reply == "" && words[0] == "POLICY":
			reply = "*0"
		case reply == "":
			reply = "+" + node
		}
		c.Write([]byte(reply + "\r\n"))
	}
}

// inBubble runs a test with a store that has chosen node a.
func inBubble(t *testing.T, test func(*testing.T, *mock), options ...func(*Options)) {
	synctest.Test(t, func(t *testing.T) {
		ks, _ := engine.New(engine.Options{})
		o := Options{Addrs: []string{"a", "b"}, Timeout: timeout, Keyspace: ks, Log: slog.New(slog.DiscardHandler)}
		for _, set := range options {
			set(&o)
		}
		m := &mock{Store: New(o)}
		m.connect = func(_ context.Context, node string) (net.Conn, net.Conn, error) {
			near, far := net.Pipe()
			go m.serve(node, far, t.Context().Done())
			m.open.Add(1)
			return near, countedSocket{Conn: near, open: &m.open}, nil
		}
		m.replies(func(node string, _ []string) string { return map[string]string{"b": "-LOADING"}[node] })
		m.Start(command.NewTable(command.StoreCommands()...), func(int32, []byte) {})
		defer m.Close()
		m.want(t, "LIMIT p k", store.Decided, "+a|", 0)
		synctest.Wait() // the search's attempt at b may still be under way
		m.sent.Store(0)
		test(t, m)
	})
}

func (m *mock) batch(commands string) *store.Batch {
	b := new(store.Batch)
	for line := range strings.SplitSeq(commands, ";") {
		r := store.Request{Proto: resp.RESP2}
		for word := range strings.SplitSeq(line, " ") {
			r.Args = append(r.Args, []byte(word))
		}
		r.Cmd = m.table.Called(r.Args).Index()
		b.Requests = append(b.Requests, r)
	}
	return b
}

// want runs commands, which may take so long.
func (m *mock) want(t *testing.T, commands string, outcome store.Outcome, replies string, most time.Duration) {
	t.Helper()
	b, begun := m.batch(commands), time.Now()
	m.Run(b)
	if got := strings.ReplaceAll(string(b.Out), "\r\n", "|"); b.Outcome != outcome || got != replies || time.Since(begun) > most {
		t.Errorf("%.80s: outcome %d (%s) with %q after %v, want %d with %q", commands, b.Outcome, b.Why, got, time.Since(begun), outcome, replies)
	}
}

func TestAHungNodeCostsOneTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(func(node string, _ []string) string { return map[string]string{"a": "hang"}[node] })
		m.want(t, "LIMIT p k", store.Unknown, "", timeout)
		m.want(t, "LIMIT p k", store.Decided, "+b|", 2*minBackoff)
		if n := m.sent.Load(); n != 2 {
			t.Errorf("2 decisions arrived %d times", n)
		}
	})
}

func TestAHungUpstreamIsAnsweredAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(func(string, []string) string { return "hang" })
		time.Sleep(time.Second + controlTimeout + timeout) // the sidecar notices by itself
		for range 100 {
			m.want(t, "LIMIT p k", store.NotApplied, "", 0)
			time.Sleep(100 * time.Millisecond)
		}
		if down := m.Down(); !strings.Contains(down, "upstream a: no reply within 3s; upstream b: ") || m.sent.Load() != 0 {
			t.Errorf("%s; %d were sent", down, m.sent.Load())
		}
		m.replies(func(node string, _ []string) string { return map[string]string{"a": "cut"}[node] })
		time.Sleep(controlTimeout + 2*maxBackoff)
		m.want(t, "LIMIT p k", store.Decided, "+b|", 0)
	})
}

func TestWhatWasNotSentGoesToTheNextNode(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(func(node string, _ []string) string { return map[string]string{"a": "hang"}[node] })
		var requests sync.WaitGroup
		for range 2 { // the node reads the first, and the second is being written
			requests.Go(func() { m.want(t, "LIMIT p k", store.Unknown, "", timeout) })
			time.Sleep(timeout / 4)
		}
		m.want(t, "LIMIT p k", store.Decided, "+b|", timeout)
		requests.Wait()
	})
}

// Large requests of others are no reason for a failure mode, and wait in their clients' sockets.
func TestWaitingRequestsAreBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		busy := make(chan struct{})
		m.replies(func(string, []string) string { <-busy; return "" })
		large := strings.TrimSuffix(strings.Repeat("LIMIT p "+strings.Repeat("k", 4000)+";", 250), ";")
		var requests sync.WaitGroup
		for range 20 {
			requests.Go(func() { m.Run(m.batch(large)) })
			synctest.Wait()
		}
		if n := m.inFlightBytes.Load(); n > maxForwarded+congestionThreshold {
			t.Errorf("%d bytes wait", n)
		}
		requests.Go(func() { m.want(t, "LIMIT p k", store.Decided, "+a|", 0) })
		synctest.Wait()
		close(busy)
		requests.Wait()
	})
}

func TestTheTimeoutRunsOnlyWhileTheNodeIsSilent(t *testing.T) {
	for _, c := range []struct {
		name, probe string
		delay, took time.Duration
		outcome     store.Outcome
		reply       string
	}{
		{"busy", "", 10 * timeout, 10 * timeout, store.Decided, "+a|"},
		{"busy and full", "-ERR max number of clients reached", 10 * timeout, 10 * timeout, store.Decided, "+a|"},
		{"frozen", "hang", 10 * timeout, timeout, store.Unknown, ""},
		{"one connection is broken", "", time.Hour, maxReplyWait + timeout, store.Unknown, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, m *mock) {
				m.replies(func(_ string, words []string) string {
					if words[0] == "LIMIT" {
						select {
						case <-time.After(c.delay):
						case <-t.Context().Done():
						}
					}
					return map[string]string{"HELLO": c.probe}[words[0]]
				})
				m.want(t, "LIMIT p k", c.outcome, c.reply, c.took)
			})
		})
	}
}

func TestEachRequestOfAPipelineHasItsOutcome(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(func(_ string, words []string) string { return words[len(words)-1] })
		m.want(t, "LIMIT p :1;DBSIZE;LIMIT p -OOM;LIMIT p -INDETERMINATE;LIMIT p -LOADING;LIMIT p cut", store.Decided,
			":1|-ERR this is a sidecar, which serves only limiter commands: send DBSIZE to its upstream a,b|-OOM|"+
				"-INDETERMINATE outcome unknown: upstream a: INDETERMINATE|-CLUSTERDOWN no decision can be made: upstream a: LOADING|"+
				"-INDETERMINATE outcome unknown: upstream a: the node has closed the connection|", timeout) // LOADING waits for another node
	})
}

// The session runs nothing behind a batch that is NotApplied. In a flood, Run itself cuts a pipeline into small batches.
func TestALostShardDoesNotEndAPipeline(t *testing.T) {
	const lostShard = "-CLUSTERDOWN no decision can be made: " + store.SomeKeys + "shard 2 is down"
	const noLeader = "-CLUSTERDOWN no decision can be made: there is no leader"
	for name, c := range map[string]struct {
		reply     string
		continued bool
		waiting   int64 // bytes of other clients
		want      store.Outcome
	}{
		"a whole pipeline":     {reply: lostShard, want: store.NotApplied},
		"more follows":         {reply: lostShard, continued: true, want: store.Decided},
		"cut by a flood":       {reply: lostShard, waiting: congestionThreshold, want: store.Decided},
		"all keys are stopped": {reply: noLeader, continued: true, want: store.NotApplied},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, m *mock) {
				m.replies(func(string, []string) string { return c.reply })
				m.inFlightBytes.Add(c.waiting)
				b := m.batch(strings.Repeat("LIMIT p k;", 9) + "LIMIT p k")
				b.Continued = c.continued
				m.Run(b)
				if b.Outcome != c.want {
					t.Errorf("outcome %d (%s) for %d requests, want %d", b.Outcome, b.Why, len(b.Requests), c.want)
				}
			})
		})
	}
}

func TestAPolicyOfALaterReleaseDoesNotHideTheOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.replies(func(string, []string) string {
			return "*4\r\n+token\r\n+0\r\n+policies\r\n*2\r\n*4\r\n+name\r\n+new\r\n+spec\r\n+1 1/s NOVEL\r\n*4\r\n+name\r\n+old\r\n+spec\r\n+1 1/s"
		})
		time.Sleep(2 * time.Second)
		if s := m.Status(); !strings.Contains(s.RecentError, "new") || s.Down != "" || m.o.Keyspace.Begin(0).Policy([]byte("old")) == nil {
			t.Errorf("%+v", s)
		}
	})
}

const hot = "token-bucket:10000:1000/s"

// lend makes the nodes grant 100 tokens to each id, and waits for the loans of the commands.
func (m *mock) lend(t *testing.T, commands string) (last *atomic.Pointer[string]) {
	last = new(atomic.Pointer[string])
	m.replies(func(_ string, words []string) string {
		if words[0] != "BORROW" {
			return ""
		}
		last.Store(new(strings.Join(words, " ")))
		return "*7\r\n:100\r\n:10000\r\n:9900\r\n:0\r\n:100\r\n+ok\r\n:1000"
	})
	for range 100 {
		b := m.batch(commands)
		m.Run(b)
		if !strings.Contains(string(b.Out), "+a\r\n") {
			return last
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatalf("%s is still forwarded", commands)
	return nil
}

func TestLoansOutlastAHungUpstream(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.lend(t, "LIMIT "+hot+" k")
		m.replies(func(string, []string) string { return "hang" })
		var cold sync.WaitGroup
		cold.Go(func() { m.want(t, "LIMIT p k", store.Unknown, "", timeout) })
		synctest.Wait()
		m.want(t, "LIMIT "+hot+" k", store.Decided, "*6|:1|:10000|:9998|:0|:99|+ok|", 0)
		cold.Wait()
		// The batch is not NotApplied, because a token is gone.
		m.want(t, "LIMIT p k;LIMIT "+hot+" k", store.Decided,
			"-CLUSTERDOWN no decision can be made: upstream a: no reply within 500ms|*6|:1|:10000|:9997|:0|:1|+ok|", timeout)
		time.Sleep(4 * time.Second)
		m.want(t, "LIMIT "+hot+" k", store.NotApplied, "", 0)
	})
}

func TestCloseReturnsTheLoans(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		last := m.lend(t, "LIMIT "+hot+" k")
		m.Close()
		if !strings.HasSuffix(*last.Load(), " USED 1 BACK 99") {
			t.Errorf("the last command is %s", *last.Load())
		}
	})
}

func TestOnlyWholePlainRequestsAreLocal(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		limit := func(how, key, counter string) string {
			return " " + how + " " + hot + " " + key + " 1 default " + counter + "  "
		}
		rule := limit("together", "r", "@r:r")
		local := []string{"LIMIT " + hot + " k 2", "LIMIT " + hot + " k FROM 192.0.2.1", "LIMITALL " + hot + " k 1 " + hot + " j 1",
			"ENFORCE error" + rule + limit("together", "k", ""), "ENFORCE error" + limit("alone", "r", "@r:r")}
		for _, command := range local {
			m.lend(t, command)
		}
		before := m.Status()
		for _, command := range []string{
			"LIMIT " + hot + " k PEEK", "LIMIT " + hot + " k FORCE", "LIMIT " + hot + " k ATMOST", "LIMIT " + hot + " k SHADOW", "LIMIT " + hot + " k ID x",
			"LIMIT " + hot + " k 0", "LIMIT " + hot + " k FROM nowhere", "LIMIT @r r", "LIMIT " + hot + " r",
			"LIMITALL " + hot + " k 1 " + hot + " cold 1", "LIMITALL " + hot + " k 1 fixed-window:9:1s k 1", "LIMITALL " + hot + " k 1 unknown k 1",
			"ENFORCE error" + rule + rule, "ENFORCE error" + rule + limit("shadow", "k", ""), "ENFORCE error" + rule + limit("alone", "k", ""),
			"ENFORCE error" + rule + " together unknown k 1 open   ", "ENFORCE error" + limit("force", "k", ""), "ENFORCE error" + limit("refund", "k", ""),
			"ENFORCE error" + limit("together", "r", "@other:r"),
		} {
			m.want(t, command, store.Decided, "+a|", 0)
		}
		b := m.batch(local[0])
		b.Requests[0].DB = 1
		m.Run(b)
		if string(b.Out) != "+a\r\n" || m.Status().Tokens != before.Tokens {
			t.Errorf("database 1: %q; %d tokens are left of %d", b.Out, m.Status().Tokens, before.Tokens)
		}
	})
}

func TestALocalDecisionDoesNotAllocate(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		commands := "LIMIT " + hot + " k FROM 192.0.2.1;LIMITALL " + hot + " a 1 " + hot + " b 1;ENFORCE error together " + hot + " r 1 default @r:r 192.0.2.1 "
		m.lend(t, commands)
		w, b := m.newBatchScratch(), m.batch(commands) // not from the pool, which the race detector empties
		n := testing.AllocsPerRun(20, func() {
			for i := range b.Requests {
				b.Out = b.Out[:0]
				m.decideOrQueueRequest(w, b, i, 0)
			}
		})
		if n > 0 || len(w.forwarded) > 0 {
			t.Errorf("%v allocations; %d are forwarded", n, len(w.forwarded))
		}
	})
}
