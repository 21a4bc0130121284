package persist

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"time"

	bolt "go.etcd.io/bbolt"
)

const (
	// snapshotChunk is how many bytes a chunk has, except the last. bbolt writes the last four chunks of a
	// transaction again in the next one, so they should be small.
	snapshotChunk = 64 << 10
	// snapshotBatch is how many bytes one transaction writes. bbolt holds them twice meanwhile, so this
	// limits the memory.
	snapshotBatch = batchBytes
	// snapshotSync is how many bytes are written between two syncs. With a single sync at the end, Raft's log
	// would have to wait for all of it, because it syncs the same disk with each entry.
	snapshotSync = 16 << 20
)

// errCancelled ends the writer of a cancelled snapshot.
var errCancelled = errors.New("cancelled")

// snapshotSink is a snapshot that is being written. One goroutine calls its methods. They pass the bytes to a
// second goroutine, which newSnapshotSink starts and Close or Cancel ends.
type snapshotSink struct {
	s         *Snapshots
	path, tmp string
	pipe      *io.PipeWriter
	closed    bool  // by Close or Cancel
	result    error // of Close

	done chan struct{} // the goroutine has ended; until then it owns the fields below
	head snapshotHead  // its name never changes
	err  error
	database
}

func newSnapshotSink(s *Snapshots, head snapshotHead) (*snapshotSink, error) {
	if err := head.fits(); err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	k := &snapshotSink{s: s, path: s.path(head.name), tmp: s.path(head.name) + newSuffix, pipe: w, done: make(chan struct{}), head: head}
	// Nobody reads the file before it is complete and synced.
	if err := k.open(k.tmp, os.O_CREATE|os.O_EXCL, bolt.Options{NoSync: true, NoGrowSync: true}, nil); err != nil {
		_ = os.Remove(k.tmp)
		return nil, err
	}
	go func() {
		defer close(k.done)
		k.err = k.write(r)
		if k.err != nil {
			k.abandon()
			_ = os.Remove(k.tmp) // if this fails, the next start tries again
			k.err = fmt.Errorf("write the snapshot %s: %w", k.path, k.err)
		}
		_ = r.CloseWithError(k.err)
	}()
	return k, nil
}

// ID is the ID of the snapshot.
func (k *snapshotSink) ID() string { return k.head.name.String() }

// Write adds to the snapshot. After an error, which may come from an earlier Write, the snapshot cannot be
// completed.
func (k *snapshotSink) Write(b []byte) (int, error) {
	if k.closed {
		return 0, fmt.Errorf("write to the snapshot %s: %w", k.path, fs.ErrClosed)
	}
	return k.pipe.Write(b)
}

// Close completes the snapshot. If it returns nil, the snapshot survives a crash of the machine, and older
// ones may be deleted. Otherwise nothing of it is left. Later calls return the same.
func (k *snapshotSink) Close() error {
	if !k.closed {
		k.closed = true
		k.result = k.complete()
	}
	return k.result
}

func (k *snapshotSink) complete() error {
	_ = k.pipe.Close()
	<-k.done
	if k.err != nil {
		return k.err
	}
	disk := k.s.o.disk
	err := disk.place(k.tmp, k.path)
	if err == nil {
		err = disk.syncFolder(k.s.dir)
	}
	if err != nil {
		for _, path := range []string{k.tmp, k.path} {
			if e := os.Remove(path); e != nil && !errors.Is(e, fs.ErrNotExist) {
				err = errors.Join(err, e)
			}
		}
		return fmt.Errorf("name the snapshot %s: %w", k.path, err)
	}
	k.s.reap(k.head.name)
	return nil
}

// Cancel deletes the unfinished snapshot. After Close it does nothing.
func (k *snapshotSink) Cancel() error {
	if !k.closed {
		k.closed = true
		k.result = fmt.Errorf("the snapshot %s: %w", k.path, errCancelled)
		_ = k.pipe.CloseWithError(errCancelled)
		<-k.done
	}
	return nil
}

// write copies from to the file, one transaction for each snapshotBatch bytes. The last one also writes the
// head.
func (k *snapshotSink) write(from io.Reader) error {
	var bufs [snapshotBatch / snapshotChunk][]byte
	litter := garbage{force: k.s.o.ForceGC}
	since := 0 // bytes since the last sync
	for more := true; more; {
		first, size, n := k.head.chunks, 0, 0
		for more && n < len(bufs) {
			if bufs[n] == nil {
				bufs[n] = make([]byte, snapshotChunkHeader+snapshotChunk)
			}
			b := bufs[n][:snapshotChunkHeader+snapshotChunk]
			got, err := io.ReadFull(from, b[snapshotChunkHeader:])
			more = err == nil
			if !more && err != io.EOF && err != io.ErrUnexpectedEOF {
				return err
			}
			if got == 0 {
				break
			}
			b = b[:snapshotChunkHeader+got]
			k.head.sum = crc32.Update(k.head.sum, castagnoli, b[snapshotChunkHeader:])
			k.head.size += int64(got)
			sealSnapshotChunk(b, k.head.name.random, k.head.chunks)
			k.head.chunks++
			bufs[n] = b
			size += len(b)
			n++
		}
		begin := time.Now()
		err := k.s.o.commit(func() error {
			return k.update(func(tx *bolt.Tx) error {
				bucket, err := tx.CreateBucketIfNotExists([]byte(snapshotBucket))
				if err != nil {
					return err
				}
				bucket.FillPercent = 1 // keys are only added at the end
				for i, b := range bufs[:n] {
					if err := bucket.Put(chunkKey(first+uint64(i)), b); err != nil {
						return err
					}
				}
				if more {
					return nil
				}
				return bucket.Put([]byte(snapshotMeta), k.head.append(nil))
			})
		})
		if err != nil {
			return err
		}
		since += size
		if since >= k.s.o.every || !more {
			if err := k.s.o.disk.sync(k.file); err != nil {
				return err
			}
			since = 0
		}
		litter.add(int64(size))
		pause(time.Since(begin))
	}
	litter.giveBack()
	return k.shut()
}
