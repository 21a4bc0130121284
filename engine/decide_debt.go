package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
)

// Owe charges a cost that Limit has just refused although it was already incurred. Unlike limit.Force it is no
// decision, so the request stays counted as refused. A leaky bucket has no debt: it is charged only if the cost
// fits. p must not limit concurrency. Errors are those of Limit.
func (tx *Tx) Owe(p *Policy, key []byte, cost int64) error {
	p = tx.Holding(p, key)
	tx.lockRecordsOf(key)
	defer tx.unlockTogether()
	q := request{quota: &tx.scratch().quota}
	q.quota.loadByKey(tx, key)
	if p.Shadow && q.quota.head.Total() > 0 && supportsOverage(tx) {
		return nil // what shadow mode lets pass spends no grants
	}
	tx.b.find(tx, key, true)
	tx.initRequest(&q, p, cost, limit.Force, nil)
	if p.Kind == limit.KindLeak {
		q.Mode = limit.Consume
	}
	err := tx.chargeCounter(key, &q)
	if err == nil && tx.recordsHistory(p) && cost > 0 && !p.Shadow { // in SHADOW the request has passed, and is recorded
		tx.addUsage(p, key, usageDelta{units: cost, counted: grants.Usage{Used: cost, Overage: q.overage}})
	}
	return err
}
