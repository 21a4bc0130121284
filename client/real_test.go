//go:build unix

package client

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestRealServer runs the client against processes of the server that is built from
// this module.
func TestRealServer(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "stint")
	if out, err := exec.Command("go", "build", "-pgo=off", "-o", binary, "../cmd/stint").CombinedOutput(); err != nil {
		t.Fatalf("the server cannot be built: %v\n%s", err, out)
	}
	for name, test := range map[string]func(*testing.T, string){
		"calls RESP2": func(t *testing.T, binary string) { testCalls(t, binary, 2) },
		"calls RESP3": func(t *testing.T, binary string) { testCalls(t, binary, 3) },
		"password":    testPassword,
		"hold":        testHold,
		"cluster":     testCluster,
		"stop": func(t *testing.T, binary string) {
			testOutage(t, binary, func(s *server) { s.end(syscall.SIGTERM) }, (*server).start)
		},
		"kill": func(t *testing.T, binary string) {
			testOutage(t, binary, func(s *server) { s.end(syscall.SIGKILL) }, (*server).start)
		},
		"hang": func(t *testing.T, binary string) {
			testOutage(t, binary, func(s *server) { s.signal(syscall.SIGSTOP) }, func(s *server) { s.signal(syscall.SIGCONT) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, binary)
		})
	}
}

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
	c      *Client
	policy string
	began  time.Time

	mu      sync.Mutex
	by      map[string]int64 // calls by their reason; error: mode Error's
	locally int64            // units granted with the reason local
	changes []Change
}

// newLoad starts callers that ask under a policy until stop ends.
func newLoad(t *testing.T, stop context.Context, all *sync.WaitGroup, mode Mode, policy string, addrs ...string) *load {
	t.Helper()
	l := &load{t: t, policy: policy, began: time.Now(), by: make(map[string]int64)}
	c, err := New(Options{
		Addrs: addrs, Mode: mode, Instances: 3, Timeout: timeout, Failures: inARow, Pause: 100 * time.Millisecond,
		OnChange: func(c Change) {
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

// key is one that no other load has.
func (l *load) key() string { return l.c.mode.String() }

// call asks, and checks what any answer has to be.
func (l *load) call() {
	began := time.Now()
	r, err := l.c.Limit(context.Background(), l.policy, l.key())
	if took := time.Since(began); took > timeout+margin {
		l.t.Errorf("%v: answered after %v", l.c.mode, took)
	}
	switch {
	case err != nil:
		r.Reason = "error"
		if l.c.mode != Error || !errors.Is(err, ErrUnavailable) {
			l.t.Errorf("%v: %v", l.c.mode, err)
		}
	case r.Reason != "ok" && r.Reason != "quota" && r.Reason != l.c.mode.String():
		l.t.Errorf("%v: answered %+v", l.c.mode, r)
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
	return l.by["ok"] + l.by["quota"], l.by[l.c.mode.String()]
}

// more waits until as many calls more were answered, by the server or by the mode, and
// until the client has told of the outage or its end.
func (l *load) more(n int64, byServer bool) {
	l.t.Helper()
	server, mode := l.counted()
	await(l.t, fmt.Sprintf("%v: %d calls more are answered, by the server: %v", l.c.mode, n, byServer), func() bool {
		s, m := l.counted()
		if byServer {
			return s >= server+n && !l.c.Stats().Active
		}
		return m >= mode+n && l.c.Stats().Active
	})
}

// check compares what the client has counted with its answers, and with what was told: at
// least so many outages from their beginning to their end, and none without its failures.
func (l *load) check(outages int) Stats {
	l.t.Helper()
	s := l.c.Stats()
	if s.Allowed != l.by["ok"] || s.Refused != l.by["quota"] || s.Undecided != l.by[l.c.mode.String()] ||
		s.Undecided != s.Late+s.Failed+s.Skipped || s.Unknown > s.Late+s.Failed || s.Invalid+s.Canceled != 0 {
		l.t.Errorf("%v: counted %+v, answered %v", l.c.mode, s, l.by)
	}
	answered := int64(0)
	for i, c := range l.changes {
		if c.Active != (i%2 == 0) || c.Mode != l.c.mode || c.Active != errors.Is(c.Err, ErrUnavailable) {
			l.t.Errorf("%v: change %d is %+v", l.c.mode, i, c)
		}
		answered += c.Answered
	}
	begun, ended := (len(l.changes)+1)/2, len(l.changes)/2
	if ended < outages || int64(begun)*inARow > s.Late+s.Failed || s.Active != (begun > ended) ||
		!s.Active && answered < s.Skipped || answered > s.Undecided {
		l.t.Errorf("%v: told %+v, counted %+v", l.c.mode, l.changes, s)
	}
	return s
}

// testOutage: while the server is away each mode answers in time, then the server does
// again, and no call was counted twice.
func testOutage(t *testing.T, binary string, begin, end func(*server)) {
	// strict: what was answered is still counted after a crash.
	s := newServer(t, binary, "--durability", "strict")
	admin := s.admin()
	s.do(admin, "POLICY", "SET", "all", "token-bucket", much, "100/d")
	s.do(admin, "POLICY", "SET", "few", "token-bucket", 90, "30/s")

	var all sync.WaitGroup
	stop, cancel := context.WithCancel(t.Context())
	defer all.Wait()
	defer cancel()
	few := newLoad(t, stop, &all, Local, "few", s.addr)
	loads := []*load{few}
	for mode := Error; mode <= Local; mode++ {
		loads = append(loads, newLoad(t, stop, &all, mode, "all", s.addr))
	}
	for _, l := range loads {
		l.more(20, true)
		if l.c.mode == Local {
			await(t, "the policy is learned", func() bool { return l.c.local.begin().Policy([]byte(l.policy)) != nil })
		}
	}
	begin(s)
	for _, l := range loads {
		l.more(100, false)
	}
	end(s)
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
		left := s.do(admin, "LIMIT", "all", l.key(), 1, "PEEK").([]any)[2].(int64)
		if used := much - left; used < counts.Allowed || used > counts.Allowed+counts.Unknown {
			t.Errorf("%v: the server has counted %d calls, the client %+v", l.c.mode, used, counts)
		}
		allowed, unknown = allowed+counts.Allowed, unknown+counts.Unknown
	}
	if s.runs == 1 { // STATS counts since the start
		stats := s.do(admin, "STATS", "all").(map[any]any)
		if n := stats["allowed"].(int64); n < allowed || n > allowed+unknown {
			t.Errorf("STATS has %d, the clients have %d and %d of unknown outcome", n, allowed, unknown)
		}
	}
}

// testCluster: when the leader is killed the client goes on with another node.
func testCluster(t *testing.T, binary string) {
	raft := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	nodes := make(map[string]*server)
	var addrs []string
	for i, addr := range raft {
		s := newServer(t, binary, "--node-id", fmt.Sprint("n", i), "--raft-addr", addr, "--join", strings.Join(raft, ","), "--bootstrap-expect", "3")
		nodes[s.addr] = s
		addrs = append(addrs, s.addr)
	}
	first := nodes[addrs[0]]
	admin := first.admin()
	first.do(admin, "POLICY", "SET", "all", "token-bucket", much, "100/d")
	var leader string
	await(t, "the leader is known", func() bool {
		leader = first.do(admin, "RAFT", "LEADER").([]any)[2].(string)
		return nodes[leader] != nil
	})
	for i, addr := range addrs {
		if addr == leader { // is asked first
			addrs[0], addrs[i] = addrs[i], addrs[0]
		}
	}

	var all sync.WaitGroup
	stop, cancel := context.WithCancel(t.Context())
	defer all.Wait()
	defer cancel()
	l := newLoad(t, stop, &all, Open, "all", addrs...)
	l.more(20, true)
	nodes[leader].end(syscall.SIGKILL)
	l.more(20, true)
	cancel()
	all.Wait()

	// One failure moves the client on, and a new leader may be there for the next call.
	counts := l.check(0)
	if counts.Late+counts.Failed == 0 {
		t.Errorf("no call went to the node that was killed: %+v", counts)
	}
	other := nodes[addrs[1]]
	left := other.do(other.admin(), "LIMIT", "all", l.key(), 1, "PEEK").([]any)[2].(int64)
	if used := much - left; used < counts.Allowed || used > counts.Allowed+counts.Unknown {
		t.Errorf("the cluster has counted %d calls, the client %+v", used, counts)
	}
}

// patient is a client for tests in which the server is there.
func patient(t *testing.T, o Options) *Client {
	t.Helper()
	o.Timeout = patience
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// testPassword: without the right one there is no decision, which is the mode's matter.
func testPassword(t *testing.T, binary string) {
	s := newServer(t, binary, "--durability", "none", "--requirepass", "right")
	right := patient(t, Options{Addrs: []string{s.addr}, Password: "right"})
	await(t, "the right password gives decisions", func() bool { r, err := throttle(t, right); return err == nil && r.Allowed })
	for password, want := range map[string]string{"": "NOAUTH", "wrong": "WRONGPASS"} {
		c := patient(t, Options{Addrs: []string{s.addr}, Password: password})
		if _, err := throttle(t, c); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("password %q: %v", password, err)
		}
	}
}

// testHold: a lease is renewed while it is held, lost when the server forgets it, and
// released at the end.
func testHold(t *testing.T, binary string) {
	s := newServer(t, binary, "--durability", "none", "--enable-debug-command", "--debug-clock", "1893501000000000000")
	admin := s.admin()
	s.do(admin, "PING")
	c := patient(t, Options{Addrs: []string{s.addr}})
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
		s.do(admin, "DEBUG", "CLOCK", 1893501001000000000)
		await(t, "the lease is renewed", func() bool { return s.do(admin, "PTTL", "k") == ttl.Milliseconds() })
		return nil
	})
	if n := s.do(admin, "EXISTS", "k"); err != nil || n != int64(0) {
		t.Errorf("after work: %v, %v leases", err, n)
	}
	err = hold(func(ctx context.Context) error {
		s.do(admin, "DEL", "k")
		<-ctx.Done()
		return context.Cause(ctx)
	})
	if !errors.Is(err, ErrLeaseLost) {
		t.Errorf("after DEL: %v", err)
	}
}
