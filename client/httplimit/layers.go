package httplimit

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/answer"
)

// visit is what all layers of the middleware know of one request. It is the context of the request that the outermost
// layer passes on, and holds that request too, so that it takes one allocation.
type visit struct {
	context.Context
	header http.Header // identifies the request, because a subrequest may inherit its context
	parent *visit      // that of the request whose subrequest this is, or nil
	passed http.Request
	room   [1]part // for the outermost layer

	mu        sync.Mutex // a handler may run layers on other goroutines
	latest    *part      // of those that have been allowed; part.earlier leads to the others
	waitUntil time.Time  // of a preflight: when all layers stop waiting for their turn
}

type visitKey struct{}

// Value implements context.Context.
func (v *visit) Value(key any) any {
	if key == (visitKey{}) {
		return v
	}
	return v.Context.Value(key)
}

// String keeps the request's header out of a log that prints the context.
func (v *visit) String() string { return fmt.Sprintf("%v.WithValue(httplimit)", v.Context) }

// visitOf returns the visit of a request, and whether this layer is the first to see it.
func visitOf(r *http.Request) (v *visit, outermost bool) {
	found, _ := r.Context().Value(visitKey{}).(*visit)
	if found != nil && reflect.ValueOf(found.header).UnsafePointer() == reflect.ValueOf(r.Header).UnsafePointer() {
		return found, false
	}
	return &visit{Context: r.Context(), header: r.Header, parent: found}, true
}

// attach returns a copy of r that has the visit.
func (v *visit) attach(r *http.Request) *http.Request {
	v.passed = *r.WithContext(v)
	return &v.passed
}

// copyBack gives r what handlers have stored in its copy for the code further out: metrics name the route by Pattern, and
// the server removes the temporary files of MultipartForm. Unchanged fields are not written, as others may be reading them.
func (v *visit) copyBack(r *http.Request) {
	if pattern := v.passed.Pattern; pattern != r.Pattern && pattern != unrouted {
		r.Pattern = pattern
	}
	if r.Form == nil && v.passed.Form != nil {
		r.Form, r.PostForm = v.passed.Form, v.passed.PostForm
	}
	if r.MultipartForm != v.passed.MultipartForm {
		r.MultipartForm = v.passed.MultipartForm
	}
}

func (p *part) sameCounter(other *part) bool {
	return p.id == other.id && p.base == other.base && p.owner.client == other.owner.client
}

// deduct sets what is left to charge for each part after the earlier layers, and whether that needs a check.
func (v *visit) deduct(parts []part) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range parts {
		p := &parts[i]
		p.due = p.cost
		for e := v.latest; e != nil && p.cost >= 0; e = e.earlier { // a negative cost is to get its error
			if !p.sameCounter(e) || e.withdrawn {
				continue
			}
			p.due = min(p.due, max(p.cost-e.cost, 0))
			// Another tier has another limit, and another address may be blocked.
			if p.covered == nil && e.policy == p.policy && e.address == p.address {
				p.covered = e.shown
			}
		}
		if p.due > 0 {
			p.covered = nil
		}
	}
}

// record notes the parts of a layer that has allowed the request, except those for which there was no decision.
func (v *visit) record(parts []part) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range parts {
		p := &parts[i]
		if p.covered != nil || (p.result.Allowed && p.result.Reason != "open" && p.result.Reason != "error") {
			p.paid, p.earlier, v.latest = p.due, v.latest, p
		}
	}
}

// refund is a number of units to give back of what a part was charged.
type refund struct {
	of    *part
	units int64
}

// withdraw ends the claim of a part, and returns what its counter was charged beyond the highest cost that other layers
// still claim. The latest charges go back first. A lease is released instead.
func (v *visit) withdraw(p *part) (refunds []refund) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p.withdrawn = true
	var paid, claimed int64
	for e := v.latest; e != nil; e = e.earlier {
		if p.sameCounter(e) {
			paid += e.paid
			if !e.withdrawn {
				claimed = max(claimed, e.cost)
			}
		}
	}
	for e := v.latest; e != nil && paid > claimed; e = e.earlier {
		if p.sameCounter(e) && e.paid > 0 && e.result.Lease == "" {
			units := min(e.paid, paid-claimed)
			e.paid, paid = e.paid-units, paid-units
			refunds = append(refunds, refund{e, units})
		}
	}
	return refunds
}

// endLease notes that a part's lease is released, so that a layer which comes after it takes its own.
func (v *visit) endLease(p *part) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p.withdrawn, p.paid = true, 0
}

// withEarlierLimits returns d with the limits of earlier layers, because a layer replaces their header fields. It leaves
// out those that a later layer has checked again, and those whose layer does not show these fields.
func (v *visit) withEarlierLimits(d Decision, parts []part, fields answer.Fields) Decision {
	v.mu.Lock()
	defer v.mu.Unlock()
	for e := v.latest; e != nil; e = e.earlier {
		hidden := fields&^RetryAfterMs&^e.owner.fields != 0
		replaced := slices.ContainsFunc(parts, func(p part) bool { return p.base == e.base })
		for later := v.latest; later != e && !replaced; later = later.earlier {
			replaced = later.base == e.base && (later.owner != e.owner || later.id == e.id)
		}
		if !hidden && !replaced {
			d.Limits = slices.Insert(slices.Clip(d.Limits), 0, *e.shown)
		}
	}
	return d
}
