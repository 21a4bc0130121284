package port

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A restarted node may get a new IP while DNS caches still return the old IP, or none. So the port remembers the
// source IP of each incoming connection as a hint, and uses it as a fallback for the node's hostname (dial.go).
//
// Behind NAT or a service mesh, the source IP is not reachable. So a hint is used only after a background handshake
// has verified it, and a useless hint never delays a dial. That handshake also gives the peer a hint for this node.

const (
	maxHints  = 256 // maximum verified hints; the oldest is evicted
	maxChecks = 64  // maximum concurrent verifications; further hints are dropped
	maxShared = 32  // maximum hints that Hints returns and Learn accepts

	// checkFor is how long the verification of a hint is retried. A network policy may be slow to allow a new IP,
	// and a process may be restarting.
	checkFor        = 30 * time.Second
	firstCheckPause = 50 * time.Millisecond // the initial backoff, which doubles after each attempt
	maxCheckPause   = time.Second
)

// Hint is a node's last known IP, a fallback for stale DNS. Its JSON is part of the protocol, and is stored on disk.
type Hint struct {
	Addr string     `json:"addr"` // the node's advertised hostname:port
	ID   string     `json:"id"`
	IP   netip.Addr `json:"ip"`
}

func (h Hint) valid() bool {
	return hasHostname(h.Addr) && len(h.Addr) <= maxNameLen && h.ID != "" && len(h.ID) <= maxNameLen &&
		h.IP.IsValid() && !h.IP.IsUnspecified() && !h.IP.IsMulticast()
}

// endpoint returns the address to dial: the hinted IP and the advertised port.
func (h Hint) endpoint() string {
	_, port, _ := net.SplitHostPort(h.Addr)
	return net.JoinHostPort(h.IP.String(), port)
}

// hasHostname reports whether addr is host:port with a host that must be resolved.
func hasHostname(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		return false
	}
	_, err = netip.ParseAddr(host)
	return err != nil
}

// ipOf returns the IP of a TCP address, and the zero value for any other.
func ipOf(addr net.Addr) netip.Addr {
	tcp, _ := addr.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap()
}

type knownHint struct {
	Hint
	verified time.Time
	won      time.Time // when the hinted IP last connected first, although the hostname was dialed earlier
	failing  bool      // a dial has failed, and the hint is being verified again
}

// hintTable holds a port's verified IP hints and its running verifications.
type hintTable struct {
	mu      sync.Mutex           // acquired before Port.mu
	known   map[string]knownHint // keyed by advertised address
	checks  map[Hint]context.CancelFunc
	changed chan struct{} // closed and replaced when a hint has been verified
}

// lookup returns the hint for an address, and a channel that is closed when there may be a better one.
func (t *hintTable) lookup(addr string) (knownHint, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known[addr], t.changed
}

// markDNSStale records that the node was reached at its hinted IP while the dial to its hostname failed or was
// slower.
func (t *hintTable) markDNSStale(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if k, ok := t.known[addr]; ok {
		k.won = time.Now()
		t.known[addr] = k
	}
}

// newestFirst returns the hints, most recently verified first. t.mu must be held.
func (t *hintTable) newestFirst() []knownHint {
	return slices.SortedFunc(maps.Values(t.known), func(a, b knownHint) int { return b.verified.Compare(a.verified) })
}

// Hints returns the working hints that were verified after the given time, to be passed to Learn on another node or
// after a restart. It returns at most maxShared, preferring the newest, whose DNS records are the most likely to be
// stale.
func (p *Port) Hints(after time.Time) (hints []Hint) {
	p.hints.mu.Lock()
	defer p.hints.mu.Unlock()
	for _, k := range p.hints.newestFirst() {
		if k.verified.After(after) && !k.failing && len(hints) < maxShared {
			hints = append(hints, k.Hint)
		}
	}
	return hints
}

// Learn verifies hints from a peer or from disk in the background. An outdated hint fails verification, so it never
// replaces a working hint.
func (p *Port) Learn(hints []Hint) {
	p.hints.mu.Lock()
	defer p.hints.mu.Unlock()
	for _, h := range hints[:min(len(hints), maxShared)] {
		p.verifyHintIfNew(h)
	}
}

// learnCallerIP starts verifying the hint taken from an accepted connection, and drops the hints that contradict
// it.
func (p *Port) learnCallerIP(h Hint) {
	t := &p.hints
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.known, func(_ string, k knownHint) bool { return k.Hint != h && (k.ID == h.ID || k.Addr == h.Addr) })
	for other, cancel := range t.checks {
		if other != h && other.ID == h.ID {
			cancel()
		}
	}
	p.verifyHintIfNew(h)
}

// markHintFailing marks a hint as failing and starts verifying it again. Until the hint passes, only probes use it.
// If the verification cannot start, the hint is deleted.
func (p *Port) markHintFailing(h Hint) {
	t := &p.hints
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.known[h.Addr]; k.Hint == h {
		k.failing = true
		t.known[h.Addr] = k
		if !p.startHintCheck(h) {
			delete(t.known, h.Addr)
		}
	}
}

// verifyHintIfNew starts verifying h, unless it is invalid, already known, or about this node. hints.mu must be
// held.
func (p *Port) verifyHintIfNew(h Hint) {
	if h.valid() && h.Addr != p.o.Advertise && p.hints.known[h.Addr].Hint != h {
		p.startHintCheck(h)
	}
}

// startHintCheck starts verifying h in the background, unless that is already under way. It returns false if too
// many checks are running or the port is closed. hints.mu must be held.
func (p *Port) startHintCheck(h Hint) bool {
	t := &p.hints
	if t.checks[h] != nil {
		return true
	}
	p.mu.Lock() // Close cancels p.ctx under p.mu, so no goroutine starts after Close begins to wait
	defer p.mu.Unlock()
	if len(t.checks) >= maxChecks || p.ctx.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(p.ctx, checkFor)
	t.checks[h] = cancel
	p.wg.Go(func() {
		defer cancel()
		works := p.isHintReachable(ctx, h)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.finishCheck(h, works && ctx.Err() == nil)
	})
	return true
}

// isHintReachable reports whether a handshake at the hinted IP succeeds. It retries with backoff until ctx is done
// or the peer rejects the handshake.
func (p *Port) isHintReachable(ctx context.Context, h Hint) bool {
	for pause := firstCheckPause; ; pause = min(2*pause, maxCheckPause) {
		attempt, cancel := context.WithTimeout(ctx, dialTimeout)
		d := p.dial(attempt, h.endpoint(), h.Addr, hello{To: h.ID, foreign: true}) // the node may belong to another shard
		cancel()
		if d.err == nil {
			_ = d.conn.Close()
			return true
		}
		if errors.As(d.err, new(*RefusedError)) {
			return false
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false
		}
	}
}

// finishCheck stores a hint that passed verification, or deletes one that failed. t.mu must be held.
func (t *hintTable) finishCheck(h Hint, works bool) {
	delete(t.checks, h)
	if !works {
		if t.known[h.Addr].Hint == h {
			delete(t.known, h.Addr)
		}
		return
	}
	if _, replaces := t.known[h.Addr]; !replaces && len(t.known) >= maxHints {
		delete(t.known, t.newestFirst()[maxHints-1].Addr)
	}
	t.known[h.Addr] = knownHint{Hint: h, verified: time.Now()}
	close(t.changed)
	t.changed = make(chan struct{})
}
