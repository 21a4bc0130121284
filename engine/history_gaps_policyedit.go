package engine

import (
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/policy"
)

// This file handles policy edits that disable, shorten or restore the usage history: see policy.Policy.Records.

// maxGapsOfEdit is the maximum number of per-policy gaps that one edit stores. Above it, they are merged into a
// single gap.
const maxGapsOfEdit = 10

// storePolicyEditGaps stores the usage gaps detected while editing s. It runs before s takes effect, so that a
// crash in between cannot let an incomplete export succeed.
func (tx *Tx) storePolicyEditGaps(s *policy.Set) {
	var all []gap.Gap
	s.TakeGaps(func(name string, from, to int64) {
		all = append(all, gap.Gap{Cause: gap.History, From: from, To: to, DB: gap.AllDatabases, Policy: name})
	})
	if len(all) > maxGapsOfEdit {
		shared := all[0]
		for _, g := range all {
			shared = shared.Join(g)
		}
		shared.Cause = gap.History
		all = []gap.Gap{shared}
	}
	for _, g := range all {
		GapsOf(tx).Add(g)
		tx.End()
	}
}
