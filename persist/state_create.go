package persist

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// createFile writes a new state file with the keys of the given dump, or with no keys if the dump is nil. latest is
// the time of the latest decision, unix ns. The file is renamed into place only after an fsync, and never replaces
// an existing file. After an error, the State is unchanged.
func (st *State) createFile(from dump, latest int64) error {
	path := st.path + datadir.TempSuffix
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove an incomplete state file: %w", err)
	}
	n, err := writeFile(path, st.o, from, latest, nil)
	if err != nil {
		return err
	}
	defer os.Remove(path)
	err = st.o.disk.Publish(path, st.path)
	if errors.Is(err, durable.ErrNameNotSynced) {
		err = errors.Join(err, os.Remove(st.path))
	}
	if err != nil {
		n.pin.Close()
		return err
	}
	st.db.Abandon()
	if st.pin != nil {
		st.pin.Close()
	}
	st.pin, st.hdr, st.known, st.tried, st.created = n.pin, n.hdr, n.known, nil, true
	return nil
}

// writeFile writes a new state file at path, which must not exist. The returned State has the file open read-only.
// After an error, no file is left.
func writeFile(path string, o Options, from dump, latest int64, pace func(worked time.Duration)) (*State, error) {
	now := o.now().UnixNano()
	n := &State{path: path, o: o, hdr: &header{
		format: FormatVersion, latest: latest, created: cmp.Or(o.created, now), saved: now, deltas: []chunkGroup{{id: 1}},
		createdBy: o.Version, writtenBy: o.Version,
	}}
	if err := n.open(path, os.O_CREATE|os.O_EXCL); err != nil {
		return nil, err
	}
	err := errors.Join(n.writeBase(from, pace), n.db.Close())
	if err == nil {
		n.pin, err = os.Open(path)
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return n, nil
}

// writeBase writes a dump as the base of a new file. Only the last transaction adds the base to the header, so the
// write is atomic.
func (st *State) writeBase(from dump, pace func(worked time.Duration)) error {
	if from == nil {
		return st.write(st.hdr, change{})
	}
	base := chunkGroup{id: 1}
	var work chunkBatch
	gc := gcTrigger{force: st.o.ForceGC}
	for more := true; more; work.reset() {
		gc.maybeCollect()
		position := chunkPosition{baseChunk, base.id, base.chunks}
		more = work.fill(from, position, 0, &st.o, pace)
		before := base.bytes
		for _, c := range work.chunks() {
			base.add(c)
		}
		if !more {
			st.hdr.base = base
		}
		if err := st.write(st.hdr, change{position: position, chunks: work.chunks()}); err != nil {
			return err
		}
		gc.addWritten(int64(base.bytes - before))
	}
	gc.maybeFreeOSMemory()
	return nil
}
