package httplimit

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/stint-dev/stint/engine/caller"
)

// isPreflight reports whether a request looks like a browser's CORS preflight, which has no body and no
// credentials. The headers in keyFields count as credentials.
func isPreflight(r *http.Request, keyFields []string) bool {
	h := r.Header
	if r.Method != http.MethodOptions || h.Get("Origin") == "" || h.Get("Access-Control-Request-Method") == "" {
		return false
	}
	hasBody := r.ContentLength != 0 || len(r.TransferEncoding) > 0
	hasCookie := slices.ContainsFunc(h["Cookie"], func(line string) bool { return line != "" })
	hasKey := slices.ContainsFunc(keyFields, func(name string) bool { return h[name] != nil })
	return !hasBody && !hasCookie && !hasKey && h["Authorization"] == nil
}

// isSentInPreflights reports whether browsers add the named header automatically, and therefore also send it in
// preflights.
func isSentInPreflights(name string) bool {
	name = strings.ToLower(name)
	return slices.Contains([]string{"origin", "referer", "user-agent", "accept"}, name) ||
		strings.HasPrefix(name, "accept-") || strings.HasPrefix(name, "sec-")
}

// servePreflight serves a CORS preflight, and charges it only if it reaches a handler. p is passed by value, so
// that the requestCheck of ordinary requests does not escape to the heap.
func servePreflight(w http.ResponseWriter, p requestCheck, next http.Handler) {
	if isGorillaCORS(next) {
		p.shared.warnings.warnOnce(p.r, corsInside)
		next.ServeHTTP(w, p.r)
		return
	}
	if hasNoRoute(next, p.r) {
		next.ServeHTTP(w, p.r)
		return
	}
	address := caller.Prefix{}.Of(orUnspecified(p.from.addr))
	mark := func() {
		last := p.shared.preflights.markAddress(address)
		if last {
			p.shared.warnings.warnOnce(p.r, allMarked)
		}
	}
	releasePermit, unchecked := p.shared.preflights.awaitPermitToRunUnchecked(p.r.Context(), address, p.layer)
	if !unchecked {
		p.checkPreflightFirst(w, next, mark)
		return
	}
	releasePermit = sync.OnceFunc(releasePermit)
	defer releasePermit()
	p.chargePreflightAfterwards(w, next, func() {
		mark()
		releasePermit()
	})
}

// hasNoRoute reports whether next is a ServeMux that answers the request itself, with 404 or 405.
func hasNoRoute(next http.Handler, r *http.Request) bool {
	mux, ok := next.(*http.ServeMux)
	if !ok {
		return false
	}
	_, pattern := mux.Handler(r)
	return pattern == ""
}

// isGorillaCORS reports whether next is the CORS layer of gorilla/handlers, configured to answer every OPTIONS
// request. That layer cannot always be recognized by its response: it lists no methods for GET and POST, and sends
// a bare 200 for an unknown origin.
func isGorillaCORS(next http.Handler) bool {
	layer := reflect.Indirect(reflect.ValueOf(next))
	if layer.Kind() != reflect.Struct || layer.Type().Name() != "cors" {
		return false
	}
	passes := layer.FieldByName("ignoreOptions")
	return passes.Kind() == reflect.Bool && !passes.Bool()
}

// checkPreflightFirst checks a preflight before running it, like any request, and refunds it if it reaches no
// handler.
func (p *requestCheck) checkPreflightFirst(w http.ResponseWriter, next http.Handler, onHandler func()) {
	p.checkAndRun(w, func() {
		o := preflightObserver{onHandler: onHandler, hideFields: true}
		p.runAndObservePreflight(&o, w, next)
		if o.reachedHandler {
			p.refundByStatus(o.status)
			return
		}
		p.refundCharges(func(_ refund, err error) { p.shared.warnings.warnOnce(p.r, preflightNotRefunded, "err", err) })
	})
}

// chargePreflightAfterwards runs a preflight unchecked, and charges it as soon as it is seen to have reached a handler.
func (p *requestCheck) chargePreflightAfterwards(w http.ResponseWriter, next http.Handler, onHandler func()) {
	defer func() {
		p.holdLeases(p.charges, func() {}) // with no work to do, this just releases the check's leases
		p.releaseUnrenewedLeases()
	}()
	o := preflightObserver{onHandler: func() {
		onHandler()
		p.check(context.WithoutCancel(p.r.Context()))
	}}
	p.runAndObservePreflight(&o, w, next)
	if o.reachedHandler {
		p.refundByStatus(o.status)
	}
}

// runAndObservePreflight passes a preflight to next, and records in o whether it reached a handler.
func (p *requestCheck) runAndObservePreflight(o *preflightObserver, w http.ResponseWriter, next http.Handler) {
	o.original = p.r
	p.layer.serveWithRequestCopy(p.r, cmp.Or(p.r.Pattern, unrouted), func(r *http.Request) { o.serve(w, r, next) })
	if o.answeredByInnerCORS() {
		p.shared.warnings.warnOnce(p.r, corsInside)
	}
	if o.reachedHandler && o.looksLikeCORS {
		p.shared.warnings.warnOnce(p.r, preflightsCharged)
	}
}
