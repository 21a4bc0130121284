package persist

import (
	"fmt"

	"github.com/stint-dev/stint/persist/internal/durable"
)

const (
	// compactFrom is how many bytes of deltas justify a new base, even if the base is smaller. Replaying them
	// takes at most about two seconds. If a million keys all change each second, there is a new base every
	// three or four seconds.
	compactFrom = 128 << 20
	// dumpLead is how many bytes of a new base must be written for each byte of a cut, before the next cut. So
	// under any load, the deltas that arrive during a dump are at most half of the state, rounded up to whole cuts.
	// With the two bases and the old deltas, a file holds at most four times the state, or three times and compactFrom.
	dumpLead = 2
)

// isDumping says whether writeDumpBatch has work.
func (d *checkpointWriter) isDumping() bool { return d.dump != nil && (d.dumpMore || d.dumpWork.n > 0) }

// isDumpBehind says whether the next cut must wait for writeDumpBatch.
func (d *checkpointWriter) isDumpBehind() bool { return d.isDumping() && d.base.bytes < d.baseDue }

// compact deletes what a new base has replaced, or starts a new base when another cut like the last would make
// the deltas outgrow the old one.
//
// A base is a dump of all keys that runs beside the cuts, so it shows keys at different instants. That is why
// a new era starts with it. The era has everything that changes from then on, and replaying it corrects what
// the dump has read too early. This works because a change is the new value, or a patch that names the
// value it applies to.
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

// writeDumpBatch writes the next part of the dump in one transaction. It does not count until the header refers to
// it.
func (d *checkpointWriter) writeDumpBatch() error {
	place := chunkPosition{baseChunk, d.base.id, d.base.chunks}
	if d.dumpWork.n == 0 {
		d.dumpMore = d.dumpWork.fill(d.dump, place, d.st.hdr.sequence, &d.st.o, durable.Pause)
	}
	base := d.base
	for _, c := range d.dumpWork.chunks() {
		base.add(c)
	}
	if base != d.base {
		if err := d.st.write(d.st.hdr, change{place: place, chunks: d.dumpWork.chunks()}); err != nil {
			return err
		}
	}
	d.dumpWork.reset()
	d.gc.addWritten(int64(base.bytes - d.base.bytes))
	d.base = base
	return nil
}

// promoteDumpToBase makes a finished dump the base, in the header that ends a cut. The cut must have been taken
// after the end of the dump. The dump may contain values that are newer than any earlier cut, and only then
// are all of them in the eras that are replayed on it.
func (d *checkpointWriter) promoteDumpToBase(hdr *header) {
	if d.dump != nil && !d.isDumping() {
		hdr.base = d.base
		hdr.deltas = hdr.deltas[len(hdr.deltas)-1:] // it started with the dump
	}
}

// catchUpDump writes as much of a new base as the last flush requires. If flushes take their whole interval, they would
// otherwise leave it no time, and the file would grow without bound. Only the next flush waits for this: the keyspace
// merges the changes of a key meanwhile.
func (f *Flusher) catchUpDump() {
	for f.job.isDumpBehind() && !f.writeFails && !f.isStopping() {
		f.writeDumpBatch()
	}
}

// writeDumpBatch writes a part of a new base.
func (f *Flusher) writeDumpBatch() {
	if err := f.job.writeDumpBatch(); err != nil {
		f.dumpFails = true
		f.recordFailure(fmt.Errorf("write a new base: %w", err))
	} else if f.dumpFails {
		f.dumpFails = false
		f.clearFailure()
	}
	f.publishStats()
}
