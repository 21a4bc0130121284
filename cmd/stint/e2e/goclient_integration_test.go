//go:build integration && unix

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const (
	timeout = 200 * time.Millisecond
	margin  = 2 * time.Second // a busy machine may not have run the caller meanwhile
	callers = 3
	inARow  = 3         // failures that open the breaker
	much    = 5_000_000 // units of the policy "all", of which one comes back in a quarter of an hour
)

// load is a client in a mode, with callers in a loop.
type load struct {
	t      *testing.T
	c      *client.Client
	mode   client.Mode
	policy string
	began  time.Time

	learned atomic.Bool // the client has received its policy

	mu      sync.Mutex
	by      map[string]int64 // calls by their reason; error: mode Error's
	locally int64            // units granted with the reason local
	changes []client.Change
}

// newLoad starts callers that ask under a policy until stop ends.
func newLoad(t *testing.T, stop context.Context, all *sync.WaitGroup, mode client.Mode, policy string, addrs ...string) *load {
	t.Helper()
	l := &load{t: t, mode: mode, policy: policy, began: time.Now(), by: make(map[string]int64)}
	c, err := client.New(client.Options{
		Addrs: addrs, Mode: mode, Instances: 3, Timeout: timeout, Retry: -1, Failures: inARow, Pause: 100 * time.Millisecond,
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return policyWatcher{c, &l.learned}, nil
		},
		OnChange: func(c client.Change) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.changes = append(l.changes, c)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	l.c = c
	for range callers {
		all.Go(func() {
			pace := time.NewTicker(5 * time.Millisecond)
			defer pace.Stop()
			for {
				select {
				case <-pace.C:
					l.call()
				case <-stop.Done():
					return
				}
			}
		})
	}
	return l
}

// policyWatcher notes when a reply to POLICY GET arrives, which the client asks for in the background.
type policyWatcher struct {
	net.Conn
	seen *atomic.Bool
}

func (w policyWatcher) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if bytes.Contains(b[:n], []byte("spec\r\n")) {
		w.seen.Store(true)
	}
	return n, err
}

// key is one that no other load has.
func (l *load) key() string { return l.mode.String() }

// call asks, and checks what any answer has to be.
func (l *load) call() {
	began := time.Now()
	r, err := l.c.Limit(context.Background(), l.policy, l.key())
	if took := time.Since(began); took > timeout+margin {
		l.t.Errorf("%v: answered after %v", l.mode, took)
	}
	switch {
	case err != nil:
		r.Reason = "error"
		if l.mode != client.Error || !errors.Is(err, client.ErrUnavailable) {
			l.t.Errorf("%v: %v", l.mode, err)
		}
	case r.Reason != "ok" && r.Reason != "quota" && r.Reason != l.mode.String():
		l.t.Errorf("%v: answered %+v", l.mode, r)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.by[r.Reason]++
	if r.Reason == "local" {
		l.locally += r.Granted
	}
}

// counted is how many calls the server has decided, and how many the mode.
func (l *load) counted() (server, mode int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.by["ok"] + l.by["quota"], l.by[l.mode.String()]
}

// more waits until as many calls more were answered, by the server or by the mode, and
// until the client has told of the outage or its end.
func (l *load) more(n int64, byServer bool) {
	l.t.Helper()
	server, mode := l.counted()
	testnet.Eventually(l.t, fmt.Sprintf("%v: %d calls more are answered, by the server: %v", l.mode, n, byServer), func() bool {
		s, m := l.counted()
		if byServer {
			return s >= server+n && !l.c.Stats().Active
		}
		return m >= mode+n && l.c.Stats().Active
	})
}

// check compares what the client has counted with its answers, and with what was told: at
// least so many outages from their beginning to their end, and none without its failures.
func (l *load) check(outages int) client.Stats {
	l.t.Helper()
	s := l.c.Stats()
	if s.Allowed != l.by["ok"] || s.Refused != l.by["quota"] || s.Undecided != l.by[l.mode.String()] ||
		s.Undecided != s.Late+s.Failed+s.Skipped || s.Unknown > s.Late+s.Failed || s.Invalid+s.Canceled != 0 {
		l.t.Errorf("%v: counted %+v, answered %v", l.mode, s, l.by)
	}
	answered := int64(0)
	for i, c := range l.changes {
		if c.Active != (i%2 == 0) || c.Mode != l.mode || c.Active != errors.Is(c.Err, client.ErrUnavailable) {
			l.t.Errorf("%v: change %d is %+v", l.mode, i, c)
		}
		answered += c.Answered
	}
	begun, ended := (len(l.changes)+1)/2, len(l.changes)/2
	if ended < outages || int64(begun)*inARow > s.Late+s.Failed || s.Active != (begun > ended) ||
		(!s.Active && answered < s.Skipped) || answered > s.Undecided {
		l.t.Errorf("%v: told %+v, counted %+v", l.mode, l.changes, s)
	}
	return s
}

func TestGoClientDuringAnOutage(t *testing.T) {
	for name, outage := range map[string]func(*Server){
		"stop": (*Server).Stop,
		"kill": (*Server).Kill,
		"hang": func(s *Server) { s.Signal(syscall.SIGSTOP) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testOutage(t, outage)
		})
	}
}

// testOutage: while the server is away each mode answers in time, then the server does
// again, and no call was counted twice.
func testOutage(t *testing.T, begin func(*Server)) {
	// strict: what was answered is still counted after a crash.
	dir := t.TempDir()
	s := strict(t, dir, "--addr", testnet.Addr(t))
	admin := s.Dial()
	expect(t, admin.Do("POLICY", "SET", "all", "token-bucket", fmt.Sprint(much), "100/d"), "OK")
	expect(t, admin.Do("POLICY", "SET", "few", "token-bucket", "90", "30/s"), "OK")

	var all sync.WaitGroup
	stop, cancel := context.WithCancel(t.Context())
	defer all.Wait()
	defer cancel()
	few := newLoad(t, stop, &all, client.Local, "few", s.Addr)
	loads := []*load{few}
	for mode := client.Error; mode <= client.Local; mode++ {
		loads = append(loads, newLoad(t, stop, &all, mode, "all", s.Addr))
	}
	for _, l := range loads {
		l.more(20, true)
		if l.mode == client.Local {
			testnet.Eventually(t, "the policy is learned", l.learned.Load)
		}
	}
	begin(s)
	for _, l := range loads {
		l.more(100, false)
	}
	restarts := !s.Running()
	if restarts {
		admin = strict(t, dir, "--addr", s.Addr).Dial()
	} else {
		s.Signal(syscall.SIGCONT)
	}
	for _, l := range loads {
		l.more(20, true)
	}
	cancel()
	all.Wait()

	// A third of 90 units, and of 30 in a second.
	if most := 30 + int64(10*time.Since(few.began)/time.Second) + 1; few.locally < 30 || few.locally > most {
		t.Errorf("%d units were granted locally, want 30 to %d", few.locally, most)
	}
	few.check(1)
	var allowed, unknown int64
	for _, l := range loads[1:] {
		counts := l.check(1)
		left := admin.Do("LIMIT", "all", l.key(), "1", "PEEK").([]any)[2].(int64)
		if used := much - left; used < counts.Allowed || used > counts.Allowed+counts.Unknown {
			t.Errorf("%v: the server has counted %d calls, the client %+v", l.mode, used, counts)
		}
		allowed, unknown = allowed+counts.Allowed, unknown+counts.Unknown
	}
	if !restarts { // STATS counts since the start
		stats := admin.Do("STATS", "all").([]any)
		if n := stats[slices.Index(stats, any("allowed"))+1].(int64); n < allowed || n > allowed+unknown {
			t.Errorf("STATS has %d, the clients have %d and %d of unknown outcome", n, allowed, unknown)
		}
	}
}

// TestGoClientFailsOver kills the leader, which the client asks first.
func TestGoClientFailsOver(t *testing.T) {
	t.Parallel()
	nodes := harness.DirectProcesses(t).AddGroup("n", 3)
	nodes.Start()
	nodes[0].Must("POLICY", "SET", "all", "token-bucket", fmt.Sprint(much), "100/d")
	leader := nodes.AwaitLeader()
	others := nodes.Without(leader)
	addrs := append([]string{leader.Addr()}, others.Addrs()...)

	var all sync.WaitGroup
	stop, cancel := context.WithCancel(t.Context())
	defer all.Wait()
	defer cancel()
	l := newLoad(t, stop, &all, client.Open, "all", addrs...)
	l.more(20, true)
	leader.Kill()
	l.more(20, true)
	cancel()
	all.Wait()

	// One failure moves the client on, and a new leader may be there for the next call.
	counts := l.check(0)
	if counts.Late+counts.Failed == 0 {
		t.Errorf("no call went to the node that was killed: %+v", counts)
	}
	left := others[0].Must("LIMIT", "all", l.key(), "1", "PEEK").([]any)[2].(int64)
	if used := much - left; used < counts.Allowed || used > counts.Allowed+counts.Unknown {
		t.Errorf("the cluster has counted %d calls, the client %+v", used, counts)
	}
}

// TestGoClientHoldsALease: a lease is renewed while it is held, lost when the server forgets it, and
// released at the end.
func TestGoClientHoldsALease(t *testing.T) {
	t.Parallel()
	s := start(t, "--durability", "none", "--enable-debug-command", "--debug-clock", "1893501000000000000")
	admin := s.Dial()
	c := patient(t, client.Options{Addrs: []string{s.Addr}})
	const ttl = 1500 * time.Millisecond
	hold := func(work func(context.Context) error) error {
		t.Helper()
		r, err := c.Acquire(t.Context(), "k", 1, ttl)
		if err != nil || !r.Allowed {
			t.Fatalf("got %+v, %v", r, err)
		}
		return c.Hold(t.Context(), "k", r.Lease, ttl, work)
	}
	err := hold(func(context.Context) error {
		admin.Do("DEBUG", "CLOCK", "1893501001000000000")
		testnet.Eventually(t, "the lease is renewed", func() bool { return admin.Do("PTTL", "k") == ttl.Milliseconds() })
		return nil
	})
	if n := admin.Do("EXISTS", "k"); err != nil || n != int64(0) {
		t.Errorf("after work: %v, %v leases", err, n)
	}
	err = hold(func(ctx context.Context) error {
		admin.Do("DEL", "k")
		<-ctx.Done()
		return context.Cause(ctx)
	})
	if !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("after DEL: %v", err)
	}
}
