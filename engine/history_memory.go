package engine

import (
	"bytes"
	"fmt"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// historySample is the number of keys per database that HistoriesFit and the growth forecast sample. Keys are
// selected by hash, so the sample is unbiased.
const historySample = 8192

// HistoriesFit checks the policies that newly enable HISTORY. It returns an error if the histories of their
// existing keys would not fit within the memory limit. A history takes several times the memory of its counter, and
// cannot be rejected later: see historyBytesNeeded.
//
// The estimate uses only this keyspace, and assumes that other shards are similar. The error message omits the
// estimate, because the message may be stored and must not change with each attempt.
func (tx *Tx) HistoriesFit(all ...policy.Policy) error {
	maxMemory, begins := tx.ks.MaxMemory(), map[string]bool{}
	for i := range all {
		if old := tx.Policy([]byte(all[i].Name)); all[i].History > 0 && (old == nil || old.History == 0) {
			begins[all[i].Name] = true
		}
	}
	if maxMemory == 0 || len(begins) == 0 {
		return nil
	}
	defer tx.Select(tx.db)
	var need int64
	for db := range uint8(Databases) { // subtract histories that remain because HISTORY was removed recently
		need += max(tx.estimateHistoryBytes(db, begins)-tx.estimateHistoryBytes(codec.Ledgers+db, begins), 0)
	}
	if need == 0 || need <= maxMemory-tx.ks.UsedMemory() {
		return nil
	}
	return fmt.Errorf("HISTORY needs about 200 bytes for each existing key of its policy, which do not fit into --max-memory (%d bytes): raise that first", maxMemory)
}

// estimateHistoryBytes estimates the memory needed to create a history for each key in db that belongs to one of
// the policies.
func (tx *Tx) estimateHistoryBytes(db uint8, policies map[string]bool) (sum int64) {
	tx.Select(db)
	var seen int64
	for cursor := uint64(0); seen < historySample; {
		cursor = tx.Scan(cursor, historySample, func(key []byte, _ string) {
			seen++
			if name, _, named := bytes.Cut(key, []byte(":")); named && policies[string(name)] {
				sum += historyBytes(key, 0)
			}
		})
		if cursor == 0 {
			return sum
		}
	}
	if sum == 0 {
		return 0 // avoid the cost of counting all keys
	}
	return sum * tx.Count() / seen
}

// historyBytesNeeded returns the memory that must be free before a request may create a usage history. It is 0 for
// a key that already has a counter, because ErrOOM would send a working limit into its failure mode. The number of
// histories above the memory limit is still bounded, by the number of counters, overrides and grants: see
// bypassesMemoryLimit.
func (tx *Tx) historyBytesNeeded(r *Request) int64 {
	if !tx.recordsHistory(r.Policy) || tx.ks.budget.Max() == 0 || (r.Cost == 0 && !r.needsReceipt()) || (r.Reason.Refuses() && !r.Policy.Shadow) {
		return 0
	}
	tx.b.find(tx, r.Key, true)
	if tx.v.Kind != limit.None || tx.readHistory(r.Key).Period != (Period{}) {
		return 0
	}
	return historyBytes(r.Key, 0)
}

// historyBytes returns the size of a usage history with the given number of past periods, without grants or
// overage.
func historyBytes(key []byte, past int64) int64 {
	var l usagehistory.Stored
	return int64(recordBytes+len(key)+l.Bytes()) + past*int64(l.GrowBy(&limit.Change{}))
}

// reserveHistoryMemory returns ErrOOM if there is no memory to record the request.
func (tx *Tx) reserveHistoryMemory(r *Request, m limit.Mode) error {
	need := tx.historyBytesNeeded(r)
	if need == 0 || m == limit.Peek {
		return nil
	}
	fits := tx.claimMemory(need, tx.memoryHeadroom(false)) == nil
	if !fits && !tx.bypassesMemoryLimit(r.Key, limit.KindLedger) {
		return ErrOOM
	}
	return nil
}
