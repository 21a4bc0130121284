package engine

import "github.com/stint-dev/stint/engine/limit"

// A probe is a dry run that finds out whether requests are "plain denials", which change nothing but statistics. A
// request that would do anything else abandons the probe. Probes therefore have no side effects, and any number may
// run concurrently.

// probeState is the state of a transaction's probe.
type probeState uint8

const (
	noProbe probeState = iota
	probeOpen
	probeAbandoned
)

// Probe runs requests on the committed state, to learn whether they are plain denials, which change nothing but
// statistics. It belongs to one goroutine. Apply must not run from Begin until the last request has ended. An
// Overlay may be in use meanwhile.
type Probe struct {
	o      *Overlay
	judged int // number of decisions that Denied has already examined
}

// NewProbe makes a probe, which can be reused.
func (ks *Keyspace) NewProbe() *Probe { return &Probe{o: ks.NewOverlay()} }

// Begin forgets earlier requests, and starts a transaction as Overlay.Begin does. level and keyLevel set
// Overlay.Level and Overlay.KeyLevel. Only Throttle, Leak, Window, Limit, LimitAll, Decide and DecideInline can be
// plain denials.
func (p *Probe) Begin(now int64, level, keyLevel int) *Tx {
	p.o.Level, p.o.KeyLevel, p.judged = level, keyLevel, 0
	tx := p.o.Begin(now)
	tx.probe = probeOpen
	return tx
}

// Denied reports whether the latest request was denied without changing state. If not, the caller must discard its
// result and run it again in a normal transaction. Call Denied once after each request.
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

// Count adds the denials since Begin to the statistics. Call it once, and only if Denied was true for every request
// and the results are used.
func (p *Probe) Count() {
	p.o.AddCounts()
	p.o.RunAfter()
}

// AbandonProbe declares that the current request does more than deny, so a Probe cannot answer it. It reports
// whether tx belongs to a Probe, in which case the caller must skip any side effect outside the transaction.
func (tx *Tx) AbandonProbe() bool {
	if tx.probe == noProbe {
		return false
	}
	tx.probe = probeAbandoned
	return true
}

// abandonProbeIfIneligible abandons a probe if any request cannot be a read-only denial, and reports whether it
// did. This also keeps probes away from receipts, whose eviction is not transactional.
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

// hasReadOnlyDenials reports whether a Probe may answer denials under p. It may not if denials count towards a ban,
// or if requests are for leases, which have IDs.
func hasReadOnlyDenials(p *Policy) bool { return p.Ban.After == 0 && p.Kind != limit.KindLeases }
