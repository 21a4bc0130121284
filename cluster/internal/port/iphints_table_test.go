package port

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// settle is enough for a few handshakes on the simulated network, and much less than headStart.
const settle = 5 * time.Millisecond

// pod is a port that advertises NAME.nodes:7380, and has the ID NAME.1.
type pod struct {
	*Port
	Hint
	net   *testnet.Network
	name  string
	dials atomic.Int64
}

func ip(last byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, last}) }

func endpoint(ip netip.Addr) netip.AddrPort { return netip.AddrPortFrom(ip, 7380) }

// startPod opens a port at an IP, to which its name resolves.
func startPod(t *testing.T, n *testnet.Network, name string, at netip.Addr, o Options) *pod {
	t.Helper()
	p, host := &pod{Hint: Hint{Addr: name + ".nodes:7380", ID: name + ".1", IP: at}, net: n, name: name}, n.Host(name)
	l, err := host.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.SetRoute(endpoint(at), l.Addr().String())
	n.SetSource(name, at)
	p.resolveTo(at)
	if o.Self == nil {
		o.Self = self("c", p.ID)
	}
	o.Listener, o.Advertise, o.ProbeKind = l, p.Hint.Addr, 2
	o.Serve = func(_ uint8, _ []byte, reply func([]byte)) { reply([]byte(name)) }
	o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		p.dials.Add(1)
		return host.Dial(ctx, network, addr)
	}
	p.Port, _ = open(t, o)
	return p
}

func (p *pod) resolveTo(ip netip.Addr) { p.net.SetName(p.name+".nodes", ip) }

// leadTo makes the name resolve to an IP that leads to a listener; "": to silence.
func (p *pod) leadTo(listener string) {
	p.net.SetRoute(endpoint(ip(99)), listener)
	p.resolveTo(ip(99))
}

// reach makes a new connection to another pod, and returns how long that took.
func (p *pod) reach(to *pod, h hello) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	begun := time.Now()
	c, err := p.connect(ctx, to.Hint.Addr, h)
	if err == nil {
		_ = c.Close()
	}
	return time.Since(begun), err
}

// visit calls another pod, and leaves it the time to check the hint.
func (p *pod) visit(t *testing.T, to *pod) {
	t.Helper()
	if _, err := p.reach(to, hello{To: to.ID, foreign: true}); err != nil {
		t.Fatal(err)
	}
	<-time.After(settle)
}

func (p *pod) wantProbe(t *testing.T, to *pod, down bool, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
	defer cancel()
	begun := time.Now()
	if _, err := p.Probe(ctx, to.Hint.Addr, to.ID); errors.Is(err, ErrDown) != down || time.Since(begun) > within {
		t.Errorf("the probe ends after %v with %v; want down=%v within %v", time.Since(begun), err, down, within)
	}
}

func (p *pod) wantHints(t *testing.T, want ...Hint) {
	t.Helper()
	if got := p.Hints(time.Time{}); !slices.Equal(got, want) {
		t.Errorf("%s has the hints %v, want %v", p.name, got, want)
	}
}

// twoPods runs f in virtual time with the pods a and b.
func twoPods(t *testing.T, f func(t *testing.T, a, b *pod)) {
	t.Helper()
	testnet.Bubble(t, func(t *testing.T, n *testnet.Network) {
		f(t, startPod(t, n, "a", ip(1), Options{}), startPod(t, n, "b", ip(2), Options{}))
	})
}

func TestAStaleNameFallsBackToTheIPOfTheCaller(t *testing.T) {
	for what, test := range map[string]struct {
		stale func(a, b *pod)
		takes time.Duration
		wraps func(error) bool
	}{
		"no such host": {func(_, b *pod) { b.resolveTo(netip.Addr{}) }, settle, func(err error) bool { return errors.As(err, new(*net.DNSError)) }},
		"refused":      {func(a, b *pod) { b.leadTo(a.net.Addr()) }, settle, func(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }},
		"another node": {func(a, b *pod) { b.resolveTo(a.IP) }, settle, func(err error) bool { return errors.As(err, new(*RefusedError)) }},
		"silent":       {func(_, b *pod) { b.leadTo("") }, headStart + settle, func(err error) bool { return errors.Is(err, context.DeadlineExceeded) }},
	} {
		t.Run(what, func(t *testing.T) {
			twoPods(t, func(t *testing.T, a, b *pod) {
				test.stale(a, b)
				b.visit(t, a)
				if took, err := a.reach(b, hello{To: b.ID}); err != nil || took > test.takes {
					t.Errorf("after %v: %v", took, err)
				}
				a.wantProbe(t, b, false, test.takes)
				if _, err := a.reach(b, hello{To: b.ID, Raft: true}); !strings.Contains(fmt.Sprint(err), "is not accepting Raft connections yet") {
					t.Errorf("the node's own refusal became %v", err)
				}
				a.wantHints(t, b.Hint)

				a.net.SetFault("b", "a", testnet.Fault{Hold: true})
				a.wantProbe(t, b, false, time.Second)
				a.net.Heal()

				_ = b.Close()
				if _, err := a.reach(b, hello{To: b.ID}); !test.wraps(err) {
					t.Errorf("the error of the name is not wrapped: %v", err)
				}
				a.wantHints(t)
				a.wantProbe(t, b, true, test.takes)
				<-time.After(checkFor + settle)
				before := a.dials.Load()
				<-time.After(time.Minute)
				_, _ = a.reach(b, hello{To: b.ID})
				if a.dials.Load() != before+1 {
					t.Error("the IP is not forgotten")
				}
			})
		})
	}
}

func TestAStaleNameLosesItsHeadStartForAWhile(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		b.leadTo("")
		b.visit(t, a)
		for range 2 {
			for i := range 3 {
				if took, err := a.reach(b, hello{To: b.ID}); err != nil || took >= headStart != (i == 0) {
					t.Errorf("dial %d: after %v: %v", i, took, err)
				}
			}
			<-time.After(staleFor)
		}
	})
}

func TestADialUnderWayTakesANewHint(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		b.leadTo("")
		time.AfterFunc(time.Second, func() { _, _ = b.reach(a, hello{}) })
		if took, err := a.reach(b, hello{To: b.ID}); err != nil || took > time.Second+settle {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestANameThatWorksIsTheOnlyDial(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		b.visit(t, a)
		a.wantHints(t, b.Hint)
		before := a.dials.Load()
		a.wantProbe(t, b, false, settle)
		_ = b.Close()
		a.wantProbe(t, b, true, settle)
		if n := a.dials.Load() - before; n != 2 {
			t.Errorf("%d dials for two probes", n)
		}
	})
}

func TestTheIPOfAGatewayDelaysNothing(t *testing.T) {
	for what, gateway := range map[string]func(a *pod) string{
		"silent":       func(*pod) string { return "" },
		"closed":       func(a *pod) string { return a.net.Addr() },
		"another node": func(a *pod) string { return a.o.Listener.Addr().String() },
	} {
		t.Run(what, func(t *testing.T) {
			twoPods(t, func(t *testing.T, a, b *pod) {
				a.net.SetRoute(endpoint(ip(50)), gateway(a))
				a.net.SetSource("b", ip(50))
				b.visit(t, a)
				a.wantHints(t)
				a.wantProbe(t, b, false, settle)
				_ = b.Close()
				a.wantProbe(t, b, true, settle)
				if took, err := a.reach(b, hello{To: b.ID}); !errors.Is(err, syscall.ECONNREFUSED) || took > settle {
					t.Errorf("after %v: %v", took, err)
				}
			})
		})
	}
}

func TestAHintLeadsOnlyToItsNode(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		b.visit(t, a)
		b.resolveTo(netip.Addr{})
		if _, err := a.reach(b, hello{To: "b.0"}); err == nil {
			t.Error("the node's predecessor is reached")
		}
		if _, err := a.reach(b, hello{}); err != nil {
			t.Errorf("a dial of any node at the name: %v", err)
		}
		startPod(t, a.net, "c", b.IP, Options{})
		if _, err := a.reach(b, hello{}); !errors.As(err, new(*net.DNSError)) {
			t.Errorf("another node has got the IP: %v", err)
		}
	})
}

func TestAHintIsCheckedAgainAfterAFault(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		b.resolveTo(netip.Addr{})
		for _, when := range []string{"before the first check", "after it"} {
			a.net.SetFault("a", "b", testnet.Fault{Refuse: true})
			b.visit(t, a)
			if _, err := a.reach(b, hello{To: b.ID}); err == nil {
				t.Fatal("the fault has no effect")
			}
			<-time.After(5 * time.Second)
			a.net.Heal()
			<-time.After(maxCheckPause + settle)
			if _, err := a.reach(b, hello{To: b.ID}); err != nil {
				t.Errorf("a fault %s: %v", when, err)
			}
		}
	})
}

func TestHintsAtSecondHand(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		a.net.SetRoute(endpoint(ip(50)), "")
		outdated := Hint{b.Hint.Addr, b.ID, ip(50)}
		a.Learn([]Hint{outdated, b.Hint, a.Hint, {}, {"10.0.0.2:7380", b.ID, b.IP}, {"c.nodes:7380", "", b.IP}, {"c.nodes", b.ID, b.IP}})
		<-time.After(settle)
		a.wantHints(t, b.Hint)
		b.wantHints(t, a.Hint) // the check was a call
		a.Learn([]Hint{outdated})
		<-time.After(2 * checkFor)
		a.wantHints(t, b.Hint)
		if recent := a.Hints(time.Now().Add(-checkFor)); recent != nil {
			t.Errorf("recent hints: %v", recent)
		}
	})
}

func TestACallerDropsTheHintsThatContradictIt(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		b.visit(t, a)
		a.net.SetRoute(endpoint(ip(50)), "")
		a.net.SetSource("b", ip(50))
		b.visit(t, a)
		a.wantHints(t)
	})
}

func TestOnlyAWelcomedCallerLeavesAHint(t *testing.T) {
	twoPods(t, func(t *testing.T, a, _ *pod) {
		other := startPod(t, a.net, "c", ip(3), Options{Self: self("another", "c.1")})
		if _, err := other.reach(a, hello{}); err == nil {
			t.Fatal("a node of another cluster is welcome")
		}
		<-time.After(settle)
		a.wantHints(t)
		other.visit(t, a) // as another shard
		other.resolveTo(netip.Addr{})
		if reply, err := (Foreign{a.Port}).Call(t.Context(), other.Hint.Addr, other.ID, 1, nil); string(reply) != "c" {
			t.Errorf("the other shard replies %q, %v", reply, err)
		}
	})
}

func TestHintsAreBounded(t *testing.T) {
	twoPods(t, func(t *testing.T, a, b *pod) {
		a.net.SetRoute(endpoint(ip(50)), "")
		learn := func(n int, at netip.Addr) {
			for i := range n {
				a.Learn([]Hint{{fmt.Sprintf("n%d.nodes:7380", i), b.ID, at}})
				<-time.After(settle)
			}
		}
		b.visit(t, a) // later, its check of a would contradict the hints
		learn(maxHints+10, b.IP)
		learn(maxChecks+10, ip(50))
		hints := a.Hints(time.Time{})
		a.hints.mu.Lock()
		defer a.hints.mu.Unlock()
		if len(a.hints.known) != maxHints || len(a.hints.checks) != maxChecks || len(hints) != maxShared || hints[0].Addr != fmt.Sprintf("n%d.nodes:7380", maxHints+9) {
			t.Errorf("%d hints and %d checks; shared: %v", len(a.hints.known), len(a.hints.checks), hints)
		}
	})
}

func TestTheCertificateAtAHintMustShowTheName(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, n *testnet.Network) {
		ca := newAuthority(t)
		start := func(name string, at netip.Addr, certified string) *pod {
			server, client := ca.configs(t, ca, certified)
			return startPod(t, n, name, at, Options{ServerTLS: server, ClientTLS: client})
		}
		a, b, c := start("a", ip(1), "a.nodes"), start("b", ip(2), "b.nodes"), start("c", ip(3), "other.nodes")
		b.resolveTo(c.IP)
		c.resolveTo(netip.Addr{})
		b.visit(t, a)
		c.visit(t, a)
		a.wantHints(t, b.Hint)
		if reply, err := a.Call(t.Context(), b.Hint.Addr, "", 1, nil); string(reply) != "b" {
			t.Errorf("the name leads to a wrong certificate, and the call gets %q, %v", reply, err)
		}
		if _, err := a.reach(c, hello{}); err == nil {
			t.Error("a node is reached whose certificate shows another name")
		}
	})
}
