package engine

import (
	"bytes"
	"fmt"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// historySample is how many keys of a database HistoriesFit and the forecast read. They go by their hashes, so it is a
// fair sample.
const historySample = 8192

// HistoriesFit returns an error if storing these policies would give existing keys histories that exceed the memory
// limit. It is the only chance to refuse them (see historyBytesNeeded), and they take several times the memory of their counters.
//
// It estimates from this keyspace, which stands for the other shards. The error's text has no estimate, because a
// refusal that is stored must not change with each attempt.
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
	for db := range uint8(Databases) { // keys still have a ledger if HISTORY was removed recently
		need += max(tx.estimateHistoryBytes(db, begins)-tx.estimateHistoryBytes(codec.Ledgers+db, begins), 0)
	}
	if need == 0 || need <= maxMemory-tx.ks.UsedMemory() {
		return nil
	}
	return fmt.Errorf("HISTORY needs about 200 bytes for each existing key of its policy, which do not fit into --max-memory (%d bytes): raise that first", maxMemory)
}

// estimateHistoryBytes estimates the memory of a new ledger for each key that the policies have in a database.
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
		return 0 // without counting all keys
	}
	return sum * tx.Count() / seen
}

// historyBytesNeeded is the memory that must be free before a request may begin a ledger. A key that has a counter gets its
// ledger in any case, because an error would hand a limit that works to its failure mode. So the ledgers above the
// memory limit are bounded by the counters below it, and by the overrides and grants: see bypassesMemoryLimit.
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

// historyBytes is the memory of a ledger with so many past periods, without grants or overage.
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
