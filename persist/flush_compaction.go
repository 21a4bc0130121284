package persist

import (
	"fmt"

	"github.com/stint-dev/stint/persist/internal/durable"
)

const (
	// compactFrom is the minimum size of the deltas, in bytes, that triggers a compaction, however small the base
	// is. Replaying that much takes at most about two seconds. If a million keys all change each second, a new base
	// is written every three or four seconds.
	compactFrom = 128 << 20
	// dumpLead paces compaction. After a checkpoint of n bytes, dumpLead*n bytes of the new base must be written
	// before the next checkpoint may start.
	//
	// This backpressure limits the deltas written during a compaction to half the size of the state, rounded up to
	// whole checkpoints. With both bases and the old deltas, the file holds at most four times the state, or three
	// times the state plus compactFrom.
	dumpLead = 2
)

// isDumping reports whether a new base still has chunks to write.
func (d *checkpointWriter) isDumping() bool { return d.dump != nil && (d.dumpMore || d.dumpWork.n > 0) }

// isDumpBehind reports whether more of the new base must be written before the next checkpoint. See dumpLead.
func (d *checkpointWriter) isDumpBehind() bool { return d.isDumping() && d.base.bytes < d.baseDue }

// compact deletes the buckets that a new base has replaced. It starts a new base if one more checkpoint of the same
// size would make the deltas larger than both the current base and compactFrom.
//
// A base is a dump of all keys that is interleaved with checkpoints, so it is not a point-in-time view. A new delta
// generation therefore starts with each dump, and records every change from then on. Replaying that generation
// updates the keys that changed after the dump read them. This is safe because each change is either a whole value,
// or a patch that identifies the value it applies to.
func (d *checkpointWriter) compact() error {
	if d.drop {
		if err := d.st.write(d.st.hdr, change{drop: true}); err != nil {
			return err
		}
		d.drop = false
	}
	if d.dump == nil && d.st.hdr.deltaBytes()+d.checkpointBytes > max(d.st.o.compact, d.st.hdr.base.bytes) {
		hdr := d.st.hdr.clone()
		hdr.deltas = append(hdr.deltas, chunkGroup{id: hdr.currentDelta().id + 1})
		d.st.hdr = hdr
		d.base, d.baseDue = chunkGroup{id: hdr.base.id + 1}, dumpLead*d.checkpointBytes
		d.dump, d.dumpMore = d.ks.Dump(), true
	}
	return nil
}

// writeDumpBatch writes the next part of the new base in one transaction. Readers ignore the new base until the
// header refers to it.
func (d *checkpointWriter) writeDumpBatch() error {
	d.gc.maybeCollect()
	position := chunkPosition{baseChunk, d.base.id, d.base.chunks}
	if d.dumpWork.n == 0 {
		d.dumpMore = d.dumpWork.fill(d.dump, position, d.st.hdr.sequence, &d.st.o, durable.Pause)
	}
	base := d.base
	for _, c := range d.dumpWork.chunks() {
		base.add(c)
	}
	if base != d.base {
		if err := d.st.write(d.st.hdr, change{position: position, chunks: d.dumpWork.chunks()}); err != nil {
			return err
		}
	}
	d.dumpWork.reset()
	d.gc.addWritten(int64(base.bytes - d.base.bytes))
	d.base = base
	return nil
}

// promoteDumpToBase sets hdr.base to the new base, if its dump has finished. hdr must commit a checkpoint that was
// taken after the dump finished. The dump may contain values newer than any earlier checkpoint, and the deltas
// replayed on the base must include all those values.
func (d *checkpointWriter) promoteDumpToBase(hdr *header) {
	if d.dump != nil && !d.isDumping() {
		hdr.base = d.base
		hdr.deltas = hdr.deltas[len(hdr.deltas)-1:] // keep only the generation that started with the dump
	}
}

// catchUpDump writes as much of the new base as dumpLead requires. Otherwise flushes that take their whole interval
// would starve the compaction, and the file would grow without bound. Catching up delays only the next flush;
// meanwhile the keyspace coalesces the changes to each key.
func (f *Flusher) catchUpDump() {
	for f.job.isDumpBehind() && !f.writeFails && !f.isStopping() {
		f.writeDumpBatch()
	}
}

// writeDumpBatch writes a part of a new base.
func (f *Flusher) writeDumpBatch() {
	if err := f.job.writeDumpBatch(); err != nil {
		f.dumpFails = true
		f.recordFailure(fmt.Errorf("compact the state file: %w", err))
	} else if f.dumpFails {
		f.dumpFails = false
		f.clearFailure()
	}
	f.publishStats()
}
