package persist

import "sync/atomic"

// grantCounts tracks whether any quota grant has not been flushed yet.
type grantCounts struct {
	noted   atomic.Int64
	flushed atomic.Int64 // value of noted when the last successful flush began
}

// NoteGrant records that a quota grant was added to the keyspace, so that SaveGrants flushes it.
func (f *Flusher) NoteGrant() { f.grants.noted.Add(1) }

// SaveGrants is Save, but returns at once if all grants that were noted or replayed are on disk.
func (f *Flusher) SaveGrants() error {
	noted := f.grants.noted.Load()
	if f.grants.flushed.Load() >= noted {
		return nil
	}
	return f.Save()
}
