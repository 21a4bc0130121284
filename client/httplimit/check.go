package httplimit

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/felixge/httpsnoop"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/admit"
	"github.com/stint-dev/stint/server/answer"
)

// limitCharge is what a request takes from one limit in one layer.
type limitCharge struct {
	*limit
	layer   *layerContext
	id      string // its key
	address string // the client's, or "" if there is none or it is the key
	cost    int64
	due     int64         // cost, less what earlier layers have charged
	covered *answer.Limit // if not nil, an earlier layer's decision stands and there is no check
	result  client.Result
	shown   *answer.Limit

	// Under visit.mu, once it is recorded:
	paid      int64 // due, less refunds
	withdrawn bool  // its layer no longer wants the cost charged
	earlier   *limitCharge
}

// counterKey is the name of the limiter on the server.
func (p *limitCharge) counterKey() string { return p.base + ":" + p.id }

// requestCheck is the way of one request through one layer.
type requestCheck struct {
	*middleware
	r     *http.Request
	from  clientAddress
	layer *layerContext

	// After check:
	charges []limitCharge
	delay   time.Duration
	release func() // unless it is nil, it ends the leases that the request may hold after an error
}

func (m *middleware) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if m.skip != nil && m.skip(r) {
		next.ServeHTTP(w, r)
		return
	}
	p := requestCheck{middleware: m, r: r, from: m.inputs.resolveClientAddress(r), layer: newLayerContext(r, m)}
	m.shared.warnings.warnIfAddressSuspect(r, p.from)
	if isPreflight(r, m.inputs.keyFields) {
		servePreflight(w, p, next)
		return
	}
	p.admit(w, func() { p.runHandler(w, next) })
}

// admit checks the request, and either denies it or calls work when its turn has come.
func (p *requestCheck) admit(w http.ResponseWriter, work func()) {
	ctx := p.r.Context()
	defer p.releaseUnknownLeases()
	d := p.check(ctx)
	shown := p.layer.withEarlierLimits(*d, p.charges, p.fields)
	p.fields.Set(w.Header(), &shown, time.Now())
	if !d.Allowed {
		exposeHeadersToCORS(w.Header(), p.r)
		p.deny(w, p.r, d)
		return
	}
	p.holdLeases(p.charges, func() {
		if !sleepContext(ctx, p.delay) { // running the handler now would let callers skip the queue by hanging up
			exposeHeadersToCORS(w.Header(), p.r)
			http.Error(w, "The request ended while it waited for its turn.", http.StatusServiceUnavailable)
			return
		}
		work()
	})
}

// check charges what the request still owes, and returns the decision.
func (p *requestCheck) check(ctx context.Context) *Decision {
	p.charges = p.buildCharges(ctx)
	p.layer.deductEarlierCharges(p.charges)
	all, err := p.sendCharges(ctx)
	p.delay = all.Delay
	d := p.buildDecision(ctx, &all, p.charges)
	if err != nil {
		d = Decision{Wait: time.Second, Allowed: all.Allowed}
	}
	p.observe(p.r, &d, err)
	if d.Allowed && err == nil {
		p.layer.recordCharges(p.charges)
	}
	return &d
}

func (p *requestCheck) buildCharges(ctx context.Context) []limitCharge {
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
		s := l.key.keysForRequest(p.r)
		if s.custom {
			p.shared.warnings.warnIfKeyIsAddress(p.r, s.key, l.base)
		}
		if s.ofPeer {
			p.shared.warnings.warnIfProxyIsKey(p.r, p.from, l.base)
		}
		added := limitCharge{limit: l, layer: p.layer, id: p.legacy.chooseKey(ctx, l.base, s), cost: cost}
		if added.id != address {
			added.address = address
		}
		if l.running {
			added.cost = 1
		}
		// Two keys can be equal, as when both fall back to the address. Their counter is charged once.
		if !slices.ContainsFunc(charges, func(other limitCharge) bool { return other.base == l.base && other.id == added.id }) {
			charges = append(charges, added)
		}
	}
	return charges
}

// admitRequest is the client's check for middleware, which is no part of its API.
var admitRequest = admit.Func.(func(*client.Client, context.Context, []admit.Limit) (client.Result, []client.Result, func(), error))

// sendCharges fills in the results of the parts that need a check, and returns that of all together, which says whether the
// request runs even if there is an error.
func (p *requestCheck) sendCharges(ctx context.Context) (all client.Result, err error) {
	limits := make([]admit.Limit, 0, len(p.charges))
	for i := range p.charges {
		if t := &p.charges[i]; t.covered == nil {
			limits = append(limits, admit.Limit{Policy: t.policy, Key: t.id, Address: t.address, Cost: t.due, Running: t.running, Held: t.running && t.due == 0})
		}
	}
	if len(limits) == 0 {
		return client.Result{Allowed: true}, nil
	}
	var each []client.Result
	all, each, p.release, err = admitRequest(p.client, ctx, limits)
	for i := range p.charges {
		if t := &p.charges[i]; t.covered == nil && len(each) > 0 {
			t.result, each = each[0], each[1:]
		}
	}
	return all, err
}

func (p *requestCheck) releaseUnknownLeases() {
	if p.release != nil {
		p.release()
	}
}

// holdLeases keeps the leases of parts until work returns or panics.
func (p *requestCheck) holdLeases(charges []limitCharge, work func()) {
	first := slices.IndexFunc(charges, func(t limitCharge) bool { return t.result.Lease != "" })
	if first < 0 {
		work()
		return
	}
	t := &charges[first]
	defer p.layer.endLease(t)
	// The last lease to run out is the new one, so its time to live is that until the reset. The handler
	// goes on if the lease is lost: an outage of the server is not to end long responses.
	ttl := max(t.result.ResetAfter, 3*time.Millisecond)
	_ = p.client.Hold(context.WithoutCancel(p.r.Context()), t.counterKey(), t.result.Lease, ttl, func(context.Context) error {
		p.holdLeases(charges[first+1:], work)
		return nil
	})
}

// sleepContext holds a request back for a leaky bucket. It returns false if ctx ends first.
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

// runHandler runs the handler, and gives back what the request has taken if its status says so.
func (p *requestCheck) runHandler(w http.ResponseWriter, next http.Handler) {
	p.layer.serveWithRequestCopy(p.r, p.r.Pattern, func(r *http.Request) {
		if p.refund == nil {
			next.ServeHTTP(w, r)
			return
		}
		p.refundByStatus(httpsnoop.CaptureMetrics(next, w, r).Code)
	})
}

// refundByStatus applies the option Refund.
func (p *requestCheck) refundByStatus(status int) {
	if p.refund == nil || !p.refund(status) {
		return
	}
	p.refundCharges(func(r refund, err error) {
		slog.ErrorContext(p.r.Context(), "stint: a refund has failed, so the request may stay charged", "key", r.of.counterKey(), "cost", r.units, "err", err)
	})
}

// refundCharges refunds what only this layer has wanted charged.
func (p *requestCheck) refundCharges(failed func(refund, error)) {
	for i := range p.charges {
		for _, r := range p.layer.withdrawCharge(&p.charges[i]) {
			// The request has no ID, so a refund that was sent again could count twice.
			_, err := p.client.Refund(context.WithoutCancel(p.r.Context()), r.of.counterKey(), r.units, client.Of(r.of.result))
			if err != nil && r.of.result.Reason == "ok" { // otherwise it has taken nothing
				failed(r, err)
			}
		}
	}
}
