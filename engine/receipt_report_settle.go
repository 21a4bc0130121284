package engine

import (
	"bytes"

	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/report"
)

// DueReport identifies a report whose request's TTL has ended without a settlement.
type DueReport = receipt.Name

// Due returns the due reports whose key begins with prefix. It reads only due reports, and no receipt.
func (rs Reports) Due(prefix []byte) []DueReport {
	now := rs.tx.now
	return rs.matching(report.DueBy(now), func(r *report.Report) bool { return r.Due <= now && bytes.HasPrefix(r.Key, prefix) })
}

// PendingReport describes a request whose estimate is still charged, although it has reported a count.
type PendingReport struct {
	Key []byte // the counter that was charged
	At  int64  // when the request was allowed, in wall-clock unix ns
	Due int64  // when its TTL ends, in wall-clock unix ns
}

// Pending returns the reports whose key begins with prefix. It reads all reports of the database.
func (rs Reports) Pending(prefix []byte) (all []PendingReport) {
	tx, shift := rs.tx, rs.tx.calendarShift()
	hasPrefix := func(r *report.Report) bool { return bytes.HasPrefix(r.Key, prefix) }
	for _, name := range rs.matching(report.DueBy(Forever), hasPrefix) {
		was, _ := tx.findReceipt(&name)
		latest, ok := rs.find(&name)
		if !ok || !was.HasReport() {
			continue
		}
		key := bytes.Clone(latest.Key)
		if len(latest.Network) > 0 {
			key = networkCounterKey(key, latest.Network)
		}
		all = append(all, PendingReport{Key: key, At: was.At - shift, Due: latest.Due - shift})
	}
	return all
}

// Settle makes the count of a due report the final cost of its request, as Tx.Settle would, and removes the report
// and the receipt. The history does not count that cost as settled, because the request may have used more. Settle
// does nothing if the report is gone, or if its hash slot has left this shard.
//
// Errors: ErrOOM, ErrTooLarge. After an error the report remains, for a later attempt.
func (rs Reports) Settle(due DueReport) error {
	tx := rs.tx
	one := tx.scratch().one[:]
	defer clear(one)
	one[0] = Request{receipt: due}
	found, ok := rs.find(&one[0].receipt)
	if !ok || found.Due > tx.now || !tx.ownsKey(found.Key) {
		return nil
	}
	key := bytes.Clone(found.Key)
	r := Request{Key: key, ID: bytes.Clone(found.ID), Cost: found.Count, receipt: due}
	if len(found.Network) > 0 {
		r.Caller, r.Key = key, networkCounterKey(key, found.Network)
	}
	restoreSavedCount(tx, key)
	one[0] = r
	err := rs.settleRequest(one)
	if err == ErrOOM && tx.reclaimExpired() {
		err = rs.settleRequest(one)
	}
	return err
}

func (rs Reports) settleRequest(one []Request) error {
	tx, r := rs.tx, &one[0]
	tx.lockRequests(one)
	defer tx.unlockTogether()
	if latest, ok := rs.find(&r.receipt); !ok || latest.Due > tx.now {
		return nil // a settlement came between the two lookups
	}
	if tx.overflowsWriteSet(0) {
		return ErrTooLarge
	}
	if was, _ := tx.findReceipt(&r.receipt); was.HasReport() {
		if r.predatesErasure(&was) { // only a network's counter was erased, which Store does not see
			r.Cost = was.Granted()
		}
		correction, err := tx.settleCounter(r, &was)
		// If a Redis value has replaced the counter, no later attempt could charge it. The history is still corrected.
		if err != nil && err != ErrWrongType {
			return err
		}
		correction.settled = 0
		tx.correctUsage(r.Key, was.At, correction)
	}
	rs.removeAndRestoreTTL(&r.receipt)
	return nil
}
