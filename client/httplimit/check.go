package httplimit

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/admit"
	"github.com/stint-dev/stint/server/answer"
)

// limitCharge is one request's charge against one limit, in one middleware layer.
type limitCharge struct {
	*limit
	layer   *layerContext
	tiered  string // the policy as sent in the check, including any tier
	id      string // the rate limit key
	address string // the client address, or "" if there is none or it equals the key
	cost    int64
	due     int64         // units to charge: the cost, minus what earlier layers have charged
	covered *answer.Limit // an earlier layer's decision, reused instead of a new check; or nil
	result  client.Result
	shown   *answer.Limit // nil without a decision
	listed  bool          // the field RateLimit of this layer has the limit, unless it is hidden like a shadow limit

	// After recordCharges, these fields are guarded by layer.mu.
	paid      int64 // units that this layer has charged and not refunded
	withdrawn bool  // the layer has asked for a refund or released its lease
	earlier   *limitCharge
}

// requestCheck is the state of one request while one middleware layer checks and serves it.
type requestCheck struct {
	*middleware
	r     *http.Request
	from  clientAddress
	layer *layerContext

	// These fields are set by the check method.
	charges []limitCharge
	delay   time.Duration
	release func() // releases any leases that the request may hold after an error or from a failure mode; may be nil
}

func (m *middleware) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if m.skip != nil && m.skip(r) {
		next.ServeHTTP(w, r)
		return
	}
	p := requestCheck{middleware: m, r: r, from: m.inputs.resolveClientAddress(r), layer: newLayerContext(r, m)}
	m.warnings.warnIfAddressSuspect(r, p.from)
	m.warnings.warnIfPreflight(r)
	p.checkAndRun(w, next)
}

// checkAndRun checks the request, and either writes a denial or runs the handler, after any delay from a leaky bucket.
func (p *requestCheck) checkAndRun(w http.ResponseWriter, next http.Handler) {
	ctx := p.r.Context()
	defer p.releaseUnrenewedLeases()
	d := p.check(ctx)
	p.setHeaderFields(w.Header(), d)
	if !d.Allowed {
		p.writeDenial(w, d)
		return
	}
	p.holdLeases(p.charges, func() {
		if !sleepContext(ctx, p.delay) { // the request was cancelled; running it now would let callers skip the queue by hanging up
			p.writeUnavailable(w)
			return
		}
		p.runHandler(w, next)
	})
}

// check charges the part of the request's cost that earlier layers have not charged, and returns the decision.
func (p *requestCheck) check(ctx context.Context) *Decision {
	p.charges = p.buildCharges()
	p.layer.deductEarlierCharges(p.charges)
	all, decided, err := p.sendCharges(ctx)
	d := Decision{Allowed: all.Allowed, Wait: time.Second}
	if decided {
		p.delay = all.Delay
		d = p.buildDecision(ctx, &all)
	}
	p.observe(p.r, &d, err)
	if d.Allowed && decided {
		p.layer.recordCharges(p.charges)
	}
	return &d
}

func (p *requestCheck) buildCharges() []limitCharge {
	cost := int64(1)
	if p.cost != nil {
		cost = p.cost(p.r)
	}
	charges := p.layer.chargeBuf[:0]
	if len(p.limits) > cap(charges) {
		charges = make([]limitCharge, 0, len(p.limits))
	}
	address := formatAddress(p.from.addr, p.r)
	for i := range p.limits {
		l := &p.limits[i]
		key := l.key.readOrPeerAddress(p.r)
		if key.custom {
			p.warnings.warnIfKeyIsAddress(p.r, key.text, l.base)
		}
		if key.isPeerAddress {
			p.warnings.warnIfProxyIsKey(p.r, p.from, l.base)
		}
		added := limitCharge{limit: l, layer: p.layer, tiered: l.policyFor(p.r), id: hashIfTooLong(l.base, key.text), cost: cost}
		if added.id != address {
			added.address = address
		}
		if l.running {
			added.cost = 1
		}
		// Two limits can resolve to the same counter, as when both keys fall back to the address. Charge that
		// counter once.
		if !slices.ContainsFunc(charges, func(other limitCharge) bool { return other.base == l.base && other.id == added.id }) {
			charges = append(charges, added)
		}
	}
	return charges
}

// admitRequest is the unexported method Client.admit, obtained through package admit.
var admitRequest = admit.Func.(func(*client.Client, context.Context, []admit.Limit) (client.Result, []client.Result, func(), error))

// holdLease is the unexported method Client.holdRequestLease, obtained in the same way.
var holdLease = admit.Hold.(func(*client.Client, context.Context, string, string, *client.Result) func())

// sendCharges checks the charges that no earlier layer covers. It returns the combined result, whose Allowed says
// whether the request may run even if err is not nil. If decided is true, it has stored the result of each charge.
func (p *requestCheck) sendCharges(ctx context.Context) (all client.Result, decided bool, err error) {
	limits := make([]admit.Limit, 0, len(p.charges))
	for i := range p.charges {
		if t := &p.charges[i]; t.covered == nil {
			limits = append(limits, admit.Limit{
				Policy: t.tiered, Key: t.id, Address: t.address, Cost: t.due,
				Running: t.running, Held: t.running && t.due == 0, Fail: p.fail, Response: &p.layer.response,
			})
		}
	}
	if len(limits) == 0 {
		return client.Result{Allowed: true}, true, nil
	}
	var each []client.Result
	all, each, p.release, err = admitRequest(p.client, ctx, limits)
	if each == nil {
		return all, false, err
	}
	for i := range p.charges {
		if t := &p.charges[i]; t.covered == nil {
			t.result, each = each[0], each[1:]
		}
	}
	return all, true, err
}

func (p *requestCheck) releaseUnrenewedLeases() {
	if p.release != nil {
		p.release()
	}
}

// holdLeases keeps the charges' leases renewed until work returns or panics, and then releases them.
func (p *requestCheck) holdLeases(charges []limitCharge, work func()) {
	first := slices.IndexFunc(charges, func(t limitCharge) bool { return t.result.Lease != "" })
	if first < 0 {
		work()
		return
	}
	t := &charges[first]
	defer p.layer.endLease(t)
	release := holdLease(p.client, p.r.Context(), t.base, t.id, &t.result)
	defer release()
	p.holdLeases(charges[first+1:], work)
}

// sleepContext waits for d, the delay from a leaky bucket. It returns false if ctx ends first.
func sleepContext(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return true
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// runHandler runs the handler, and refunds the request if the option Refund selects the response's status.
func (p *requestCheck) runHandler(w http.ResponseWriter, next http.Handler) {
	p.layer.serveWithRequestCopy(p.r, func(r *http.Request) {
		if p.refund == nil {
			next.ServeHTTP(w, r)
			return
		}
		serveAndReportStatus(w, r, next, p.refundByStatus)
	})
}

// refundOrQueue is the unexported method Client.refundOrQueue, obtained through package admit.
var refundOrQueue = admit.Refund.(func(*client.Client, context.Context, string, string, int64, *client.Result))

// refundByStatus refunds this layer's charges if the option Refund selects the status, except for the units that other
// layers still charge.
func (p *requestCheck) refundByStatus(status int) {
	if !p.refund(status) {
		return
	}
	for i := range p.charges {
		for _, r := range p.layer.withdrawCharge(&p.charges[i]) {
			refundOrQueue(p.client, p.r.Context(), r.of.base, r.of.id, r.units, &r.of.result)
		}
	}
}
