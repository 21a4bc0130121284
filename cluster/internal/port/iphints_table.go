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

// A node that restarts may get a new IP, while caches resolve its name to the old one, or to nothing. So the port
// remembers the IP from which a node called, as a fallback for its name (dial.go).
//
// Behind NAT or a mesh, that IP leads nowhere. So a hint is used only after a handshake at its IP has succeeded in the
// background, and a useless one never delays a dial. That handshake also tells the other node this one's IP.

const (
	maxHints  = 256 // verified ones; the oldest make room
	maxChecks = 64  // hints that are being verified; further ones are dropped
	maxShared = 32  // hints that Hints returns and Learn takes

	// A check is repeated, because a network policy may admit a new IP late, and a process may come back.
	checkFor        = 30 * time.Second
	firstCheckPause = 50 * time.Millisecond // doubles
	maxCheckPause   = time.Second
)

// Hint says at which IP a node has answered. Its JSON is part of the protocol since version 7, and is stored on disk.
type Hint struct {
	Addr string     `json:"addr"` // as the node advertises it; the host is a name
	ID   string     `json:"id"`
	IP   netip.Addr `json:"ip"`
}

func (h Hint) valid() bool {
	return hasHostname(h.Addr) && len(h.Addr) <= maxNameLen && h.ID != "" && len(h.ID) <= maxNameLen &&
		h.IP.IsValid() && !h.IP.IsUnspecified() && !h.IP.IsMulticast()
}

// endpoint is the IP with the advertised port.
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
	won      time.Time // when it last beat its name in spite of the head start
	failing  bool      // a dial has failed since, and a check is running
}

// hintTable has the hints of a port.
type hintTable struct {
	mu      sync.Mutex           // the port's mutex may be locked under it
	known   map[string]knownHint // by address
	checks  map[Hint]context.CancelFunc
	changed chan struct{} // closed and replaced when a hint has been verified
}

// lookup returns the hint for an address, and a channel that is closed when there may be a better one.
func (t *hintTable) lookup(addr string) (knownHint, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known[addr], t.changed
}

// markDNSStale records that the hint for an address has answered and its name has not.
func (t *hintTable) markDNSStale(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if k, ok := t.known[addr]; ok {
		k.won = time.Now()
		t.known[addr] = k
	}
}

// newestFirst needs t.mu.
func (t *hintTable) newestFirst() []knownHint {
	return slices.SortedFunc(maps.Values(t.known), func(a, b knownHint) int { return b.verified.Compare(a.verified) })
}

// Hints returns the hints that were verified after a time and have not failed, for the Learn of another node or of this
// one's next start. If there are too many, it returns the newest, whose names are most likely stale.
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

// Learn takes hints at second hand, and does not block. One that is outdated fails its check and replaces nothing.
func (p *Port) Learn(hints []Hint) {
	p.hints.mu.Lock()
	defer p.hints.mu.Unlock()
	for _, h := range hints[:min(len(hints), maxShared)] {
		p.verifyHintIfNew(h)
	}
}

// learnCallerIP takes what a welcomed node has shown of itself, and drops the hints that contradict it.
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

// markHintFailing keeps a hint that has failed from being dialed until it has been verified again.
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

// verifyHintIfNew has a new hint verified. hints.mu must be held.
func (p *Port) verifyHintIfNew(h Hint) {
	if h.valid() && h.Addr != p.o.Advertise && p.hints.known[h.Addr].Hint != h {
		p.startHintCheck(h)
	}
}

// startHintCheck reports whether a check of the hint is running now. hints.mu must be held.
func (p *Port) startHintCheck(h Hint) bool {
	t := &p.hints
	if t.checks[h] != nil {
		return true
	}
	p.mu.Lock() // Close cancels under it, and then waits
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

// isHintReachable reports whether the node of a hint answers at its IP before ctx ends.
func (p *Port) isHintReachable(ctx context.Context, h Hint) bool {
	for pause := firstCheckPause; ; pause = min(2*pause, maxCheckPause) {
		attempt, cancel := context.WithTimeout(ctx, dialTimeout)
		d := p.dial(attempt, h.endpoint(), h.Addr, hello{To: h.ID, foreign: true}) // it may belong to another shard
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

// finishCheck needs t.mu.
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
