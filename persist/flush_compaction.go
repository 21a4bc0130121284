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

// dumping says whether dumpStep has work.
func (d *drain) dumping() bool { return d.dump != nil && (d.dumpMore || d.dumpWork.n > 0) }

// dumpBehind says whether the next cut must wait for dumpStep.
func (d *drain) dumpBehind() bool { return d.dumping() && d.base.bytes < d.baseDue }

// compact deletes what a new base has replaced, or starts a new base when another cut like the last would make
// the deltas outgrow the old one.
//
// A base is a dump of all keys that runs beside the cuts, so it shows keys at different instants. That is why
// a new era starts with it. The era has everything that changes from then on, and replaying it corrects what
// the dump has read too early. This works because a change is the new value, or a patch that names the
// value it applies to.
func (d *drain) compact() error {
	if d.drop {
		if err := d.st.write(d.st.hdr, change{drop: true}); err != nil {
			return err
		}
		d.drop = false
	}
	if d.dump == nil && d.st.hdr.deltaBytes()+d.cutBytes > max(d.st.o.compact, d.st.hdr.base.bytes) {
		hdr := d.st.hdr.clone()
		hdr.eras = append(hdr.eras, group{id: hdr.era().id + 1})
		d.st.hdr = hdr
		d.base, d.baseDue = group{id: hdr.base.id + 1}, dumpLead*d.cutBytes
		d.dump, d.dumpMore = d.ks.Dump(), true
	}
	return nil
}

// dumpStep writes the next part of the dump in one transaction. It does not count until the header refers to
// it.
func (d *drain) dumpStep() error {
	place := chunkPlace{baseChunk, d.base.id, d.base.chunks}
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
	d.garbage.add(int64(base.bytes - d.base.bytes))
	d.base = base
	return nil
}

// changeBase makes a finished dump the base, in the header that ends a cut. The cut must have been taken
// after the end of the dump. The dump may contain values that are newer than any earlier cut, and only then
// are all of them in the eras that are replayed on it.
func (d *drain) changeBase(hdr *header) {
	if d.dump != nil && !d.dumping() {
		hdr.base = d.base
		hdr.eras = hdr.eras[len(hdr.eras)-1:] // it started with the dump
	}
}

// catchUpDump writes as much of a new base as the last flush requires. If flushes take their whole interval, they would
// otherwise leave it no time, and the file would grow without bound. Only the next flush waits for this: the keyspace
// merges the changes of a key meanwhile.
func (f *Flusher) catchUpDump() {
	for f.job.dumpBehind() && !f.writeFails && !f.stopping() {
		f.dumpStep()
	}
}

// dumpStep writes a part of a new base.
func (f *Flusher) dumpStep() {
	if err := f.job.dumpStep(); err != nil {
		f.dumpFails = true
		f.failed(fmt.Errorf("write a new base: %w", err))
	} else if f.dumpFails {
		f.dumpFails = false
		f.recovered()
	}
	f.figures()
}
