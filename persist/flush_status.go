package persist

import (
	"os"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// recordFailure records a failed write, and logs at most one failure per logEvery.
func (f *Flusher) recordFailure(err error) {
	now := f.st.o.now()
	if f.failingSince.IsZero() {
		f.failingSince = now
	}
	f.writeFails = true
	f.mu.Lock()
	f.info.Failures++
	f.info.Failing++
	f.info.LastError, f.err = err.Error(), err
	n := f.info.Failing
	f.mu.Unlock()
	if now.Sub(f.logged) >= logEvery {
		f.logged, f.reported = now, true
		f.st.o.Logger.Error("the state could not be written: decisions go on, and a crash now loses them",
			"error", err, "file", f.st.path, "failures", n, "since", f.failingSince)
	}
}

// recordSuccess records a successful flush.
func (f *Flusher) recordSuccess() {
	f.mu.Lock()
	if !f.job.idle {
		f.info.Flushes++
	}
	f.info.LastSave, f.err = f.st.o.now(), nil
	f.mu.Unlock()
	f.writeFails = false
	f.dumpFails = f.dumpFails && f.job.isDumping()
	if !f.dumpFails {
		f.clearFailure()
	}
}

// clearFailure records that flushes and dumps succeed again.
func (f *Flusher) clearFailure() {
	f.mu.Lock()
	n := f.info.Failing
	f.info.Failing = 0
	f.mu.Unlock()
	if f.reported {
		f.st.o.Logger.Info("the state is written again", "file", f.st.path, "failures", n, "after", f.st.o.now().Sub(f.failingSince))
	}
	f.reported, f.failingSince = false, time.Time{}
}

// publishStats copies the flush goroutine's stats to f.info, where Info reads them.
func (f *Flusher) publishStats() {
	var size int64
	if info, err := os.Stat(f.st.path); err == nil {
		size = info.Size()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	d, hdr, i := f.job, f.st.hdr, &f.info
	i.Saving, i.Compacting, i.Compactions = false, d.dump != nil, d.compactions
	i.LastDuration, i.LastKeys, i.LastBytes = d.took, d.keys, d.bytes
	i.DeltaBytes, i.FileBytes = int64(hdr.deltaBytes()), size
}

// Info returns the status of flushes, compaction and the journal.
func (f *Flusher) Info() store.SaveStatus {
	f.mu.Lock()
	i := f.info
	f.mu.Unlock() // unlock before calling the engine, which takes its own locks
	f.job.journal.fillStatus(&i)
	// Read in this order so that no change is missed: a flush adds changes to f.job.taken before the keyspace stops
	// counting them.
	i.Changed = f.ks.Changed()
	i.Changed += f.job.taken.Load()
	return i
}
