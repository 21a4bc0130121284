package httplimit

import (
	"net/http"
	"slices"
)

// runHandler runs the handler, and refunds the request if the option Refund selects the response's status.
func (p *requestCheck) runHandler(w http.ResponseWriter, next http.Handler) {
	p.layer.serveWithRequestCopy(p.r, func(r *http.Request) {
		if p.refund == nil && !slices.ContainsFunc(p.charges, hasLease) {
			next.ServeHTTP(w, r)
			return
		}
		hasWritten := serveAndReportStatus(w, r, next, p.refundByStatus)
		if !hasWritten {
			p.warnings.warnIfResponseIsMissing(p.r)
		}
	})
}

// refundByStatus refunds this layer's charges if the option Refund selects the status, except for the units that other
// layers still charge.
func (p *requestCheck) refundByStatus(status int) {
	if p.refund == nil || !p.refund(status) {
		return
	}
	for i := range p.charges {
		for _, r := range p.layer.withdrawCharge(&p.charges[i]) {
			p.hooks.Refund(p.r.Context(), r.of.base, r.of.id, r.units, &r.of.result)
		}
	}
}
