package engine

import (
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/policy"
)

// This file is the keyspace's part in edits that drop, shorten or restore a History: see policy.Policy.Records.

// checkGracePeriodLevel returns an error if change needs policy.InvoiceLevel for a grace period, and only shards that have not been
// heard from may lack that. Without a grace period, the edit would end a history for good.
func (tx *Tx) checkGracePeriodLevel(s *policy.Set, change func(*policy.Set)) error {
	if !tx.isLevelUnconfirmed(policy.InvoiceLevel) {
		return nil
	}
	trial := s.Edit()
	trial.SetLevel(policy.InvoiceLevel)
	change(trial)
	if trial.Level() >= policy.InvoiceLevel {
		return errLevelUnconfirmed
	}
	return nil
}

// maxGapsOfEdit is how many policies get a gap of their own in one edit. More share one.
const maxGapsOfEdit = 10

// storePolicyEditGaps stores the gaps that the edits of s have found. It runs before s is put in force, so that a crash in between
// lets no export pass.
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
		_ = GapsOf(tx).Add(g) // below its level, edits find none
		tx.End()
	}
}
