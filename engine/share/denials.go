package share

import (
	"hash/maphash"
	"math"
	"math/bits"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// Denials remembers the blocks and bans that a server has replied, for a sidecar or a client, which has no copy of
// the server's state. Its failure modes then uphold them. The zero value is empty. Any goroutine may use it.
type Denials struct {
	count atomic.Int32 // len(all); while it is 0, replies need no lookup

	mu   sync.RWMutex
	all  map[uint64]denial // by a hash of the Caller, so that long keys cost no more
	last int64             // when all have ended, unix ns
}

// maxDenials bounds the memory at about 1 MiB. Beyond it, a new denial replaces a random one.
const maxDenials = 1 << 14

// Caller is whom a denial is about.
type Caller struct {
	DB   uint8
	Key  []byte       // as stored: api:alice
	From netip.Prefix // may be zero

	UnlessBlocked netip.Prefix // may be zero
}

type denial struct {
	reason engine.Reason
	limit  int64
	until  int64 // unix ns
}

// forever is the end of a block that has none.
const forever = math.MaxInt64

var seed = maphash.MakeSeed()

// ids returns the hash of the caller from any address, and from this one.
func (c *Caller) ids() (anywhere, here uint64) {
	anywhere = maphash.Bytes(seed, c.Key) + uint64(c.DB)
	return anywhere, anywhere ^ hashAddress(c.From) ^ bits.RotateLeft64(hashAddress(c.UnlessBlocked), 1)
}

// hashAddress returns 0 if there is none.
func hashAddress(n netip.Prefix) uint64 {
	if !n.IsValid() {
		return 0
	}
	address := n.Addr().As16()
	return maphash.Bytes(seed, address[:])
}

// Empty reports whether Note can be left out for a reply that is no block or ban.
func (d *Denials) Empty() bool { return d.count.Load() == 0 }

// Note takes the reason, limit and wait of the server's reply to a caller at now, unix ns. The request must not have
// had FORCE, which passes blocks and bans. Reasons of failure modes and shadows say nothing of the caller.
func (d *Denials) Note(now int64, c Caller, reason string, most, waitMs int64) {
	anywhere, here := c.ids()
	until := int64(forever)
	if waitMs >= 0 && waitMs < (forever-now)/1e6 {
		until = now + waitMs*1e6
	}
	switch reason {
	case engine.ReasonBlocked.String(): // perhaps for its address, which others with this key do not have
		d.add(here, denial{engine.ReasonBlocked, most, until})
	case engine.ReasonBanned.String():
		if waitMs >= 0 { // otherwise the cost exceeds the limit, and the reply does not say when the ban ends
			d.add(anywhere, denial{engine.ReasonBanned, most, until})
		}
	case engine.ReasonOK.String(), engine.ReasonExempt.String(), engine.ReasonQuota.String(), engine.ReasonReduced.String():
		d.remove(now, anywhere, here)
	}
}

func (d *Denials) add(id uint64, n denial) {
	d.mu.RLock()
	old := d.all[id]
	d.mu.RUnlock()
	if old.reason == n.reason && max(old.until-n.until, n.until-old.until) < 1e9 {
		return // a flood of one blocked caller must not hold the lock against all others
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all == nil {
		d.all = make(map[uint64]denial)
	}
	if _, known := d.all[id]; !known && len(d.all) >= maxDenials {
		for other := range d.all {
			delete(d.all, other)
			break
		}
	}
	d.all[id], d.last = n, max(d.last, n.until)
	d.count.Store(int32(len(d.all)))
}

func (d *Denials) remove(now int64, anywhere, here uint64) {
	d.mu.RLock()
	stale := d.all[anywhere].until > 0 || d.all[here].until > 0 || d.last <= now
	d.mu.RUnlock()
	if !stale {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.all, anywhere)
	delete(d.all, here)
	if d.last <= now || len(d.all) == 0 {
		d.all, d.last = nil, 0
	}
	d.count.Store(int32(len(d.all)))
}

// Find returns the denial of a caller that still holds at now, unix ns.
func (d *Denials) Find(now int64, c Caller) (engine.Decision, bool) {
	anywhere, here := c.ids()
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, id := range [...]uint64{here, anywhere} {
		if n := d.all[id]; n.until > now {
			return Denial(n.reason, n.limit, now, n.until), true
		}
	}
	return engine.Decision{}, false
}

// Denial is the decision at now on a caller who is blocked or banned until then, both in unix ns.
func Denial(why engine.Reason, most, now, until int64) engine.Decision {
	waitMs := int64(-1)
	if until < engine.Forever {
		waitMs = (until - now + 1e6 - 1) / 1e6
	}
	return engine.Decision{Result: limit.Result{Limit: most, WaitMs: waitMs, ResetMs: waitMs}, Reason: why}
}
