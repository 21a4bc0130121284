package persist

import (
	"errors"
	"sync/atomic"
	"time"
)

const (
	// chunkBytes is the size at which a chunk is closed. One large value may exceed it.
	chunkBytes = 256 << 10
	// batchBytes is how much one transaction writes. A larger cut takes several transactions and counts only
	// with the last one, so memory stays small however many keys have changed. Larger batches would need
	// fewer syncs, but work longer at a time beside the decisions.
	batchBytes = 2 << 20
)

// chunkBatch holds the chunks of one transaction. Its memory is reused.
type chunkBatch struct {
	bufs [][]byte
	n    int // in use
}

func (b *chunkBatch) chunks() [][]byte { return b.bufs[:b.n] }

func (b *chunkBatch) reset() {
	for i, buf := range b.bufs[:b.n] {
		if cap(buf) > 4*chunkBytes {
			b.bufs[i] = nil // one large value should not occupy memory forever
		}
	}
	b.n = 0
}

// fill takes chunks from a cut or dump until the batch is full or nothing is left. The first one belongs at
// p. pace, if not nil, is called after each chunk.
func (b *chunkBatch) fill(from dump, p chunkPosition, sequence uint64, o *Options, pace func(worked time.Duration)) (more bool) {
	var blank [chunkHeader]byte
	for size := 0; size < o.batch; {
		if b.n == len(b.bufs) {
			// A little more than a chunk, because a chunk ends with the change that fills it.
			b.bufs = append(b.bufs, make([]byte, 0, chunkHeader+o.chunk+o.chunk/16))
		}
		begin := time.Now()
		buf := append(b.bufs[b.n][:0], blank[:]...)
		for more = true; more && len(buf) == chunkHeader; {
			buf, more = from.Append(buf, chunkHeader+o.chunk)
		}
		b.bufs[b.n] = buf
		if len(buf) > chunkHeader {
			writeChunkHeader(buf, p, sequence, from.Level())
			p.index++
			size += len(buf)
			b.n++
		}
		if !more {
			return false
		}
		if pace != nil {
			pace(time.Since(begin))
		}
	}
	return true
}

// checkpointWriter moves changes from a keyspace to the state file. One goroutine uses it. If a step fails, the next
// flush repeats it, because everything that was taken from the keyspace is kept here until it is written.
type checkpointWriter struct {
	st *State
	ks keyspace

	journal *journaler

	checkpoint checkpoint // being written; nil between flushes
	more       bool       // the cut has more
	work       chunkBatch // taken from the cut, not written
	delta      chunkGroup // the header's last era, with the chunks of the unfinished cut

	dump            dump       // a new base that is being written, or nil
	dumpMore        bool       // the dump has more
	dumpWork        chunkBatch // taken from the dump, not written
	base            chunkGroup // the part of it that is written
	baseDue         uint64     // bytes that must be written before the next cut: see dumpLead
	checkpointBytes uint64     // of the last cut

	gc   gcTrigger
	drop bool // delete the buckets that the header no longer refers to

	wrote       uint64        // bytes of chunks since the flush began
	idle        bool          // the flush had nothing to write
	took        time.Duration // of the last flush that wrote something
	keys, bytes int64         // written by that flush
	compactions int64

	// taken counts changes that are not on disk and that the keyspace no longer counts. Other goroutines read
	// it.
	taken atomic.Int64
}

func newCheckpointWriter(st *State, ks keyspace) *checkpointWriter {
	j := &journaler{st: st, wanted: st.o.Journal, due: make(chan struct{}, 1)}
	return &checkpointWriter{st: st, ks: ks, journal: j, delta: *st.hdr.currentDelta(), gc: gcTrigger{force: st.o.ForceGC}}
}

// flush writes what is left of the last cut, and then a new one. pace, if not nil, is called after each
// chunk.
func (d *checkpointWriter) flush(pace func(worked time.Duration)) (err error) {
	defer func() {
		if errors.Is(err, errRemoved) || errors.Is(err, ErrReplaced) {
			d.taken.Store(d.ks.Count()) // a restart would find none of them
		}
	}()
	begin := d.st.o.now()
	d.wrote, d.idle = 0, true
	keys := 0
	if err = d.st.checkNotReplaced(); errors.Is(err, errRemoved) {
		keys, err = d.recreateStateFile()
	}
	if err != nil {
		return err
	}
	if d.checkpoint != nil {
		c := d.checkpoint
		if err := d.writeCheckpoint(pace); err != nil {
			return err
		}
		keys += c.Keys()
	}
	d.taken.Add(d.ks.Changed())
	c := d.ks.Cut()
	d.checkpoint, d.more, d.delta = c, true, *d.st.hdr.currentDelta()
	if err := d.writeCheckpoint(pace); err != nil {
		return err
	}
	if d.wrote > 0 {
		d.keys, d.bytes, d.took = int64(keys+c.Keys()), int64(d.wrote), d.st.o.now().Sub(begin)
	}
	if err := d.compact(); err != nil {
		return err
	}
	return d.st.checkNotReplaced() // only what a restart would find is saved
}

// nextChunkPosition is the place of the next chunk of a cut.
func (d *checkpointWriter) nextChunkPosition() chunkPosition {
	return chunkPosition{deltaChunk, d.delta.id, d.delta.chunks}
}

// writeCheckpoint writes the cut. Its chunks do not count until the last transaction writes the header.
func (d *checkpointWriter) writeCheckpoint(pace func(worked time.Duration)) error {
	before := d.st.hdr
	for last := false; !last; {
		if d.work.n == 0 && d.more {
			d.more = d.work.fill(d.checkpoint, d.nextChunkPosition(), before.sequence+1, &d.st.o, pace)
		}
		hdr, delta := before, d.delta
		for _, c := range d.work.chunks() {
			delta.add(c)
		}
		last = !d.more
		if last {
			hdr = before.clone()
			*hdr.currentDelta() = delta
			hdr.sequence++
			hdr.latest, hdr.journal = d.checkpoint.Latest(), d.journal.mark
			hdr.saved = d.st.o.now().UnixNano()
			d.promoteDumpToBase(hdr)
		}
		changed := delta.chunks != before.currentDelta().chunks || hdr.latest != before.latest || hdr.base != before.base || hdr.journal != before.journal
		if !last || changed || before.looksLikeBackup() {
			if err := d.st.write(hdr, change{place: d.nextChunkPosition(), chunks: d.work.chunks()}); err != nil {
				return err
			}
			d.idle = false
			d.st.hdr = hdr
		}
		d.work.reset()
		d.gc.addWritten(int64(delta.bytes - d.delta.bytes))
		d.wrote += delta.bytes - d.delta.bytes
		d.delta = delta
	}
	d.checkpoint, d.checkpointBytes = nil, d.delta.bytes-before.currentDelta().bytes
	d.baseDue += dumpLead * d.checkpointBytes
	d.taken.Store(0)
	if hdr := d.st.hdr; hdr.base != before.base {
		d.dump, d.drop = nil, true
		d.compactions++
		d.st.o.Logger.Info("the state file was compacted", "file", d.st.path,
			"base", hdr.base.bytes, "deltas", hdr.deltaBytes(), "before", before.base.bytes+before.deltaBytes())
	}
	return nil
}

// checkpoint writes all changes so far, and then frees, restarts or removes the journal. The error is that of the
// state file.
func (f *Flusher) checkpoint(pace func(worked time.Duration)) error {
	j, named := f.job.journal, f.st.hdr.journal.Stream != 0
	f.checkJournal()
	err := f.job.flush(pace)
	j.orphan = errors.Is(err, errRemoved) || errors.Is(err, ErrReplaced)
	if err != nil {
		f.checkJournal()
		j.discardIfDiskFull(err)
		return err
	}
	f.st.marker.recordFlush(f.st)
	switch at := f.st.hdr.journal; {
	case at.Stream != 0:
		j.writer.Load().Release(at)
		f.checkJournal()
	case j.wanted || named || j.writer.Load() != nil:
		return f.restartJournal()
	}
	return nil
}
