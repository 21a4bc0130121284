package engine

import "github.com/stint-dev/stint/engine/limit"

// A probe finds out whether requests are plain denials: denials that change nothing but statistics. Whatever else a
// request would do abandons the probe instead, so a probe leaves no trace, and any number may run at once.

// probeState is the state of a transaction's probe.
type probeState uint8

const (
	noProbe probeState = iota
	probeOpen
	probeAbandoned
)

// Probe runs requests on the committed state, to learn whether they are plain denials. It belongs to one goroutine.
// Apply must not run from Begin until the last request has ended. An Overlay may be in use meanwhile.
type Probe struct {
	o      *Overlay
	judged int // decisions that Denied has seen
}

// NewProbe makes a probe, which can be reused.
func (ks *Keyspace) NewProbe() *Probe { return &Probe{o: ks.NewOverlay()} }

// Begin forgets earlier requests, and starts a transaction as Overlay.Begin does. The levels are those of an Overlay.
// Only Throttle, Leak, Window, Limit, LimitAll, Decide and DecideInline can be plain denials.
func (p *Probe) Begin(now int64, level, keyLevel int) *Tx {
	p.o.Level, p.o.KeyLevel, p.judged = level, keyLevel, 0
	tx := p.o.Begin(now)
	tx.probe = probeOpen
	return tx
}

// Denied reports whether the request since the last call was a plain denial. If not, its answer means nothing, and it
// must run again in another transaction.
func (p *Probe) Denied() bool {
	decisions := p.o.counted.Decisions[p.judged:]
	p.judged += len(decisions)
	for i := range decisions {
		if decisions[i].Allowed {
			return false
		}
	}
	return len(decisions) > 0 && p.o.tx.probe == probeOpen && p.o.writes == 0
}

// Count adds the denials since Begin to the statistics. Call it once, if all were plain and their answers are used.
func (p *Probe) Count() {
	p.o.AddCounts()
	p.o.RunAfter()
}

// AbandonProbe says that the current request is no plain denial. It reports whether the transaction is that of a Probe.
// Then the caller must skip any effect outside of the transaction.
func (tx *Tx) AbandonProbe() bool {
	if tx.probe == noProbe {
		return false
	}
	tx.probe = probeAbandoned
	return true
}

// abandonProbeIfIneligible abandons a probe for requests that are never plain, and reports whether it has. It keeps probes away from
// receipts, whose eviction is no part of a transaction.
func (tx *Tx) abandonProbeIfIneligible(all []Request) bool {
	if tx.probe == noProbe {
		return false
	}
	for i := range all {
		if r := &all[i]; r.mayHaveReceipt() || !hasReadOnlyDenials(r.Policy) {
			return tx.AbandonProbe()
		}
	}
	return false
}

// hasReadOnlyDenials reports whether a denial under p can be plain. One that counts towards a ban has consequences, and a
// request for a lease has an ID.
func hasReadOnlyDenials(p *Policy) bool { return p.Ban.After == 0 && p.Kind != limit.KindLeases }
