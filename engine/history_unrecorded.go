package engine

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/unrecorded"
)

// Each node tallies unrecorded usage in memory, and delivers it to the shard that has the slot of the policy's name. That
// stores a string for each billed policy, database and day. So a lost shard's failure modes are counted as well.

// minUnrecordedLife is how long counts live at least, ns, so that they also last for a history that is raised later.
const minUnrecordedLife = 400 * 24 * 60 * minuteNs

// Unrecorded returns the counts that this process has yet to deliver.
func (ks *Keyspace) Unrecorded() *unrecorded.Tally { return &ks.unrecorded }

// Unrecorded is the usage that the histories and balances of the selected database lack.
type Unrecorded struct{ tx *Tx }

// UnrecordedOf returns that of the transaction.
func UnrecordedOf(tx *Tx) Unrecorded { return Unrecorded{tx} }

// Tally counts for a billed policy, once the transaction is final.
func (u Unrecorded) Tally(p *Policy, c unrecorded.Counts) {
	tx := u.tx
	tally, bucket := &tx.ks.unrecorded, unrecorded.Bucket{DB: tx.db, Policy: p.Name, At: tx.CalendarNow()}
	if tx.writesDirectly() {
		tally.Add(bucket, c, true)
	} else {
		tallyAfterCommit(tx, bucket, c)
	}
}

// tallyAfterCommit is a function of its own, so that a transaction that writes at once allocates no closure.
func tallyAfterCommit(tx *Tx, b unrecorded.Bucket, c unrecorded.Counts) {
	tally := &tx.ks.unrecorded
	tx.After(func() { tally.Add(b, c, true) })
}

// TallyLate counts a settlement that has found no receipt, unless it repeats one of the last 30 s.
func (u Unrecorded) TallyLate(key, id []byte, cost int64) {
	tx := u.tx
	p := tx.policyOfCounter(key)
	if cost == 0 || p == nil || !tx.isBilled(p) {
		return
	}
	if u.advanceDedupSeq(key, id, 1, receipt.Cancel(tx.now, tx.now+settledTTL, false)) {
		u.Tally(p, unrecorded.Counts{Late: 1, LateUnits: cost})
	}
}

// advanceDedupSeq reports whether seq is above that of the last call with this key and ID, and remembers it in memo. That is
// a receipt which no request can find, so it is replicated, bounded and evicted as those are.
func (u Unrecorded) advanceDedupSeq(key, id []byte, seq int64, memo receipt.Receipt) bool {
	tx := u.tx
	name := &tx.scratch().name
	*name = receipt.MemoOf(key, id)
	was, _ := tx.findReceipt(name)
	if tx.checkCanStoreReceipt() == nil {
		memo.Cost = max(was.Cost, seq)
		tx.putReceipt(name, &memo)
		tx.evictReceipts(requestBytes)
	}
	return seq > was.Cost
}

// Store adds the delivery of a node, which source names, unless it has been added already. The shard must have the slot
// of the policy's name. Only a billed policy needs counts. The only error is ErrLevel.
func (u Unrecorded) Store(source []byte, d unrecorded.Delivery) error {
	tx := u.tx
	p := tx.Policy([]byte(d.Policy))
	if p == nil || !tx.isBilled(p) {
		return nil
	}
	if !tx.shardSupportsLevel(policy.InvoiceLevel) {
		return ErrLevel
	}
	id := binary.BigEndian.AppendUint64(nil, uint64(d.At))
	if !u.advanceDedupSeq([]byte(p.Name), append(id, source...), d.Seq, receipt.Cancel(tx.now, tx.now+MaxReceiptTTL, true)) {
		return nil
	}
	at := min(d.At, tx.CalendarNow()) // the node's clock may be ahead
	until := tx.historyExpiry(&p.Policy, limit.CalendarLimitOf(p.At(at)).End)
	until = max(until, min(at+tx.calendarShift(), limit.MaxBan-minUnrecordedLife)+minUnrecordedLife)
	key := unrecordedKey(tx.db, p, p.Zone.Date(at))
	defer tx.Select(tx.db)
	tx.Select(codec.Unrecorded)
	sum := u.read(key)
	sum.Add(d.Counts)
	return tx.storeText(key, sum.Append(nil), until)
}

// Sum returns the counts of a policy from one of its days to another, and those of the day after. They include what this
// node has not sent yet, so an export right after a request has that.
func (u Unrecorded) Sum(p *Policy, first, last calendar.Date) (sum, after unrecorded.Counts) {
	tx, db, next := u.tx, u.tx.db, last.Next()
	tx.Select(codec.Unrecorded)
	defer tx.Select(db)
	for day := first; day <= last; day = day.Next() {
		sum.Add(u.read(unrecordedKey(db, p, day)))
	}
	after = u.read(unrecordedKey(db, p, next))
	for at, unsent := range tx.ks.unrecorded.Unsent(db, p.Name) { // only now, or a delivery meanwhile would count twice
		if day := p.Zone.Date(at); day == next {
			after.Add(unsent)
		} else if first <= day && day <= last {
			sum.Add(unsent)
		}
	}
	return sum, after
}

// unrecordedKey begins with the slot, as SlotOf expects.
func unrecordedKey(db uint8, p *Policy, day calendar.Date) []byte {
	key := append(binary.BigEndian.AppendUint16(nil, slot.Of([]byte(p.Name))), db)
	return append(binary.BigEndian.AppendUint32(key, uint32(day)), p.Name...)
}

func (u Unrecorded) read(key []byte) unrecorded.Counts {
	v, found, err := u.tx.Open(key, data.String)
	if !found || err != nil {
		return unrecorded.Counts{}
	}
	return unrecorded.Decode(v.Text())
}
