package engine

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/savedcount"
)

// scratch is the memory that a transaction uses for Redis's values.
type scratch struct {
	value  data.Value // the last result of Open
	text   data.Value // a string to store
	digits []byte
	change []byte

	policy   Policy   // a policy changed by an override
	policies []Policy // those that overrides or grants have changed, by the index of their request
	network  []byte   // the key of the network's override that applies
	lookup   []byte   // that of one which may

	quota  quota   // of a reader, a settlement or a debt
	quotas []quota // by the index of their request

	conversion counterConversion
	saved      savedcount.Counts
	record     []byte // of saved counts

	// changesCalendar says that a key is moving to the calendar of its new overrides, so no earlier undo explains its window.
	changesCalendar bool

	found, applied []Override // memory for the layers of one record, and of all that apply to a request

	one  [1]Request   // of Decide and Settle
	name receipt.Name // of a receipt to evict
}

func (tx *Tx) scratch() *scratch {
	if tx.scratchMem == nil {
		tx.scratchMem = new(scratch)
		tx.scratchMem.value.Record = true
	}
	tx.scratchMem.value.Runs = tx.Level() >= data.RunsLevel
	return tx.scratchMem
}

// copyPolicy returns a copy of p for one of n requests. It is valid until the next call that decides on other requests.
func (s *scratch) copyPolicy(request, n int, p *Policy) *Policy {
	if len(s.policies) < n {
		s.policies = make([]Policy, n)
	}
	s.policies[request] = *p
	return &s.policies[request]
}

// quotaForRequest is policyOf for the memory of a quota.
func (s *scratch) quotaForRequest(request, n int) *quota {
	if len(s.quotas) < n {
		s.quotas = make([]quota, n)
	}
	return &s.quotas[request]
}

// maxReusedScratch is how many bytes of a scratch the next transaction reuses.
const maxReusedScratch = 64 << 10

// maxReusedPolicies take about as much.
const maxReusedPolicies = 256

// resetForReuse returns the scratch for the next transaction.
func (s *scratch) resetForReuse() *scratch {
	if s == nil || cap(s.value.Changes) > maxReusedScratch || cap(s.change) > maxReusedScratch || max(len(s.policies), len(s.quotas)) > maxReusedPolicies {
		return nil
	}
	if s.value.Size() > maxReusedScratch {
		s.value.Open(data.List, nil) // it must not keep a deleted value in memory
	}
	return s
}

// maxScratch is the largest change, in bytes, whose memory a Tx keeps. It may be reused for ever.
const maxScratch = 2 << 20

func (tx *Tx) trimScratch() {
	if cap(tx.scratchMem.change) > maxScratch {
		tx.scratchMem = nil
	}
}
