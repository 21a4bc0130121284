package persist

import "sync/atomic"

// grantCounts tracks whether any quota grant has not been flushed yet.
type grantCounts struct {
	noted   atomic.Int64
	flushed atomic.Int64 // value of the noted counter when the last successful flush began
}

// NoteGrant records that a quota grant was added to the keyspace, so that SaveGrants flushes it.
func (f *Flusher) NoteGrant() { f.grants.noted.Add(1) }

// SaveGrants is like Save, but returns at once if all quota grants are already on disk. It covers grants reported
// to NoteGrant and grants replayed from the journal.
func (f *Flusher) SaveGrants() error {
	noted := f.grants.noted.Load()
	if f.grants.flushed.Load() >= noted {
		return nil
	}
	return f.Save()
}
