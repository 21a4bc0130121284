package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
)

// Owe charges a cost that Limit has just denied but that was already incurred. Unlike limit.Force, Owe is not
// counted as a decision, so the statistics still show the request as denied. A leaky bucket cannot go into debt,
// and is charged only if the cost fits. p must not be a concurrency limit. Owe returns the same errors as Limit.
func (tx *Tx) Owe(p *Policy, key []byte, cost int64) error {
	p = tx.Holding(p, key)
	tx.lockRecordsOf(key)
	defer tx.unlockTogether()
	q := request{quota: &tx.scratch().quota}
	q.quota.loadByKey(tx, key)
	if p.Shadow && q.quota.head.Total() > 0 {
		return nil // requests that pass only because of shadow mode do not spend grants
	}
	tx.b.find(tx, key, true)
	tx.initRequest(&q, p, cost, limit.Force, nil)
	if p.Kind == limit.KindLeak {
		q.Mode = limit.Consume
	}
	err := tx.chargeCounter(key, &q)
	if err == nil && tx.recordsHistory(p) && cost > 0 && !p.Shadow { // in shadow mode the request passed, so its usage is already recorded
		tx.addUsage(p, key, usageDelta{units: cost, counted: grants.Usage{Used: cost, Overage: q.overage}})
	}
	return err
}
