package persist

import (
	"errors"
	"os"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/boltfile"
)

// reopen opens the file for writing, after checking that it is complete and still the one that was loaded or
// written last.
func (st *State) reopen() error {
	r, err := openReader(st.path, false)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := st.checkSameFile(r); err != nil {
		return err
	}
	return st.open(st.path, 0)
}

// open opens the file at path for writing. After an error nothing is open or locked.
func (st *State) open(path string, flags int) error {
	// Set NoFreelistSync only while opening. Otherwise, if the file has no freelist, bbolt would write one in a
	// transaction that does not update our header.
	err := st.db.Open(path, flags, bolt.Options{NoFreelistSync: true}, func(f *os.File) error {
		if st.pin != nil && !sameFile(f, st.pin) {
			return replacedError(st.path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Every transaction must write the freelist. Otherwise bbolt rebuilds it after a failed write by scanning all
	// pages on a separate goroutine, where a corrupt page would crash the process.
	st.db.Bolt.NoFreelistSync = false
	st.db.Bolt.NoSync = st.o.disk.NoSync
	st.db.Bolt.NoGrowSync = st.o.disk.NoSync
	return nil
}

// change describes the work of one transaction, apart from writing the header.
type change struct {
	position chunkPosition // position of the first chunk
	chunks   [][]byte      // chunks to write, with their chunk headers filled in
	drop     bool          // delete the bbolt buckets that the header does not refer to
}

// write applies c and stores the given header, both in one transaction. After an error the change may or may not be
// on disk, and it is safe to retry.
func (st *State) write(next *header, c change) error {
	err := st.o.commit(func() error { return st.transact(next, c) })
	if err != nil {
		st.db.Abandon() // discard bbolt's in-memory state; the next write reopens the file
	}
	return err
}

func (st *State) transact(next *header, c change) error {
	if st.pin != nil {
		if err := st.checkNotReplaced(); err != nil {
			return err
		}
	}
	err := st.db.Update(func(tx *bolt.Tx) error {
		if st.o.during != nil {
			st.o.during()
		}
		if c.drop {
			if err := deleteUnusedBuckets(tx, next); err != nil {
				return err
			}
		}
		if len(c.chunks) > 0 {
			b, err := tx.CreateBucketIfNotExists([]byte(c.position.bucket()))
			if err != nil {
				return err
			}
			b.FillPercent = 1 // fill pages completely, because keys are only appended
			for i, chunk := range c.chunks {
				if err := b.Put(boltdb.Key(c.position.index+uint64(i)), chunk); err != nil {
					return err
				}
			}
		}
		b, err := tx.CreateBucketIfNotExists([]byte(headerBucket))
		if err != nil {
			return err
		}
		next.tx = uint64(tx.ID())
		st.tried = next.append(nil)
		if err := b.Put([]byte(headerKey), st.tried); err != nil {
			return err
		}
		return st.checkFreelist()
	})
	if err == nil {
		st.known, st.tried, st.tx = st.tried, nil, next.tx
	}
	return err
}

// checkFreelist validates the first page of the freelist, which bbolt trusts when it commits. If that page was
// overwritten, bbolt may try to free four billion pages and run out of memory.
func (st *State) checkFreelist() error {
	info, err := st.db.File.Stat()
	if err != nil {
		return err
	}
	_, err = boltfile.Open(st.db.File, info.Size())
	return err
}

// deleteUnusedBuckets deletes the buckets that the header does not refer to. The work depends on the number of
// chunks, not on their size, so one transaction is short enough. Chunks that an unfinished flush left in the newest
// delta generation stay, because the next flush overwrites them.
func deleteUnusedBuckets(tx *bolt.Tx, h *header) error {
	var names []string
	groups := h.groupsByBucket()
	err := tx.ForEach(func(name []byte, _ *bolt.Bucket) error {
		if string(name) != headerBucket && groups[string(name)] == nil {
			names = append(names, string(name))
		}
		return nil
	})
	for _, name := range names {
		err = errors.Join(err, tx.DeleteBucket([]byte(name)))
	}
	return err
}
