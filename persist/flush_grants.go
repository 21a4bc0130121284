package persist

import "sync/atomic"

// grantCounts tell whether a grant is unflushed.
type grantCounts struct {
	noted   atomic.Int64
	flushed atomic.Int64 // noted, as it was before the last successful flush began
}

// NoteGrant records that the keyspace has got a grant.
func (f *Flusher) NoteGrant() { f.grants.noted.Add(1) }

// SaveGrants is Save, but returns at once if all grants that were noted or replayed are on disk.
func (f *Flusher) SaveGrants() error {
	noted := f.grants.noted.Load()
	if f.grants.flushed.Load() >= noted {
		return nil
	}
	return f.Save()
}
