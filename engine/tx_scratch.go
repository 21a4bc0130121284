package engine

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/savedcount"
)

// scratch holds a transaction's reusable buffers, which avoid allocations.
type scratch struct {
	value  data.Value // the last result of Open
	text   data.Value // a string being stored, or an internal string record being read
	digits []byte
	change []byte

	policy   Policy   // a policy changed by an override
	policies []Policy // policies adjusted by overrides or grants, indexed by request
	network  []byte   // key of the network override in effect
	lookup   []byte   // key of the network override being looked up

	quota  quota   // for single-key operations such as reads, Settle and Owe
	quotas []quota // indexed by request

	conversion counterConversion
	saved      savedcount.Counts
	record     []byte // encoded saved counts

	// changesCalendar is set while an override edit moves a key to a new calendar, so that the key's outdated
	// window is not mistaken for a pending calendar rollback.
	changesCalendar bool

	found, applied []Override // buffers for the overrides of one record, and for all overrides that apply to a request

	one  [1]Request   // the single request of Decide or Settle
	name receipt.Name // name of a receipt to look up or evict
}

func (tx *Tx) scratch() *scratch {
	if tx.scratchMem == nil {
		tx.scratchMem = new(scratch)
		tx.scratchMem.value.Record = true
	}
	return tx.scratchMem
}

// copyPolicy returns a scratch copy of p for the request with the given index, out of n. The copy is valid until
// the next decision.
func (s *scratch) copyPolicy(request, n int, p *Policy) *Policy {
	if len(s.policies) < n {
		s.policies = make([]Policy, n)
	}
	s.policies[request] = *p
	return &s.policies[request]
}

// quotaForRequest returns the scratch quota for the request with the given index, out of n.
func (s *scratch) quotaForRequest(request, n int) *quota {
	if len(s.quotas) < n {
		s.quotas = make([]quota, n)
	}
	return &s.quotas[request]
}

// maxReusedScratch is the largest scratch buffer, in bytes, that the next transaction reuses.
const maxReusedScratch = 64 << 10

// maxReusedPolicies is the maximum number of scratch policies to reuse. They take about maxReusedScratch bytes.
const maxReusedPolicies = 256

// resetForReuse prepares s for the next transaction and returns it. It returns nil if s is nil or too large to
// keep.
func (s *scratch) resetForReuse() *scratch {
	if s == nil || cap(s.value.Changes) > maxReusedScratch || cap(s.change) > maxReusedScratch || max(len(s.policies), len(s.quotas)) > maxReusedPolicies {
		return nil
	}
	if s.value.Size() > maxReusedScratch {
		s.value.Open(data.List, nil) // drop the reference, so that a deleted value can be garbage collected
	}
	return s
}

// maxScratch is the largest change buffer, in bytes, that a Tx retains. The bound is needed because a Tx may be
// reused indefinitely.
const maxScratch = 2 << 20

func (tx *Tx) trimScratch() {
	if cap(tx.scratchMem.change) > maxScratch {
		tx.scratchMem = nil
	}
}
