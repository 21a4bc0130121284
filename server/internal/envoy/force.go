package envoy

import "github.com/stint-dev/stint/server/internal/check"

// resolveForce sets which descriptors charge an explicit cost even if it is denied.
//
// Without "force" in the rule, only the descriptor's own hits_addend is charged so. Only that one can be 0, which the
// check before a reported cost needs. The request's hits_addend applies to every limit of the request, so it keeps
// them all-or-nothing.
func (h *Handler) resolveForce(r *request) {
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if !x.isLimited() {
			continue
		}
		x.force = x.limit.Force
		if x.hasHits && x.limit.OmitsForce() {
			tx := h.Asker.State.Begin(0)
			set := tx.PolicySet()
			tx.End()
			x.force = h.Rules.ForcesByDefault(set, check.PolicyName(x.limit.Policy))
		}
	}
}
