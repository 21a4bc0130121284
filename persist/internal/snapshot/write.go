package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// chunkBytes is the size of a full chunk in the file, a multiple of the page size.
const chunkBytes = 256 << 10

// chunkPayload is the payload size of every chunk except the last. It is chosen so that a chunk with its header and
// key fills whole pages.
const chunkPayload = chunkBytes - boltfile.LeafOverhead - boltdb.KeySize - chunkHeader

// errCancelled is the result of a cancelled snapshot.
var errCancelled = errors.New("cancelled")

// fileSink is a snapshot that is being written, by Raft on this node or as it arrives from the leader. One
// goroutine calls its methods.
//
// Raft commits continue meanwhile, and must not be delayed. So the sink fsyncs in small steps, pauses between
// chunks, and creates no work for the garbage collector.
type fileSink struct {
	s         *Store
	path, tmp string
	header    fileHeader
	file      *os.File
	builder   *boltfile.Builder
	chunk     []byte    // space for the header, and the payload so far
	resumed   time.Time // when the last chunk was written, or the sink was created

	ended  bool  // set by Close, Cancel or a failed Write
	result error // returned by Close
}

func newFileSink(s *Store, header fileHeader) (*fileSink, error) {
	if err := header.checkFieldLengths(); err != nil {
		return nil, err
	}
	path := s.path(header.name)
	file, err := os.OpenFile(path+datadir.TempSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	return &fileSink{
		s: s, path: path, tmp: file.Name(), header: header, file: file,
		builder: boltfile.NewBuilder(s.o.disk.NewSyncingWriter(file)),
		chunk:   make([]byte, chunkHeader, chunkHeader+chunkPayload),
		resumed: time.Now(),
	}, nil
}

// ID is the ID of the snapshot.
func (k *fileSink) ID() string { return k.header.name.String() }

// Write appends b to the snapshot. After an error, the incomplete snapshot is deleted.
func (k *fileSink) Write(b []byte) (n int, err error) {
	if k.ended {
		return 0, errors.Join(fmt.Errorf("write to the snapshot %s: %w", k.path, fs.ErrClosed), k.result)
	}
	for n < len(b) {
		copied := copy(k.chunk[len(k.chunk):cap(k.chunk)], b[n:])
		k.chunk = k.chunk[:len(k.chunk)+copied]
		n += copied
		if len(k.chunk) < cap(k.chunk) {
			break
		}
		// Base the pause on the time that the caller took to produce the chunk. Time spent waiting for the disk is
		// excluded, so that a slow disk is not made slower.
		durable.Pause(time.Since(k.resumed))
		if err := k.writeChunk(); err != nil {
			return n, k.abort(err)
		}
		k.resumed = time.Now()
	}
	return n, nil
}

func (k *fileSink) writeChunk() error {
	chunk, index := k.chunk, k.header.chunks
	k.chunk = chunk[:chunkHeader]
	payload := chunk[chunkHeader:]
	k.header.sum = codec.UpdateChecksum(k.header.sum, payload)
	k.header.size += int64(len(payload))
	k.header.chunks++
	writeChunkHeader(chunk, k.header.name.random, index)
	return k.s.o.write(func() error { return k.builder.Add(boltdb.Key(index), chunk) })
}

// Close completes the snapshot. On success, the snapshot is durable and older snapshots may be deleted. On failure,
// the snapshot is deleted. Later calls return the same result.
func (k *fileSink) Close() error {
	if k.ended {
		return k.result
	}
	if err := k.finishFile(); err != nil {
		return k.abort(err)
	}
	if err := k.verifyAndRename(); err != nil {
		return k.abort(err)
	}
	k.ended = true
	k.s.removeOldSnapshots(k.header.name)
	return nil
}

// finishFile writes the last chunk and the header, and fsyncs and closes the file.
func (k *fileSink) finishFile() error {
	if len(k.chunk) > chunkHeader {
		if err := k.writeChunk(); err != nil {
			return err
		}
	}
	err := k.s.o.write(func() error {
		if err := k.builder.Add([]byte(headerKey), k.header.append(nil)); err != nil {
			return err
		}
		return k.builder.Finish(Bucket)
	})
	if err != nil {
		return err
	}
	if err := k.s.o.disk.Sync(k.file); err != nil {
		return err
	}
	return k.file.Close()
}

// verifyAndRename checks the file's structure, and renames it into place. The check matters because Raft then
// deletes the log entries that the snapshot covers.
func (k *fileSink) verifyAndRename() error {
	r, err := openFile(k.tmp, k.header.name)
	if err != nil {
		return fmt.Errorf("the written file failed verification: %w", err)
	}
	_ = r.Close() // read-only, so a close error loses nothing
	return k.s.o.disk.Publish(k.tmp, k.path)
}

// Cancel deletes the unfinished snapshot. After Close it does nothing.
func (k *fileSink) Cancel() error {
	if !k.ended {
		_ = k.abort(errCancelled) // a later Close returns the error
	}
	return nil
}

// abort deletes the snapshot, and returns the error that Close returns from now on.
func (k *fileSink) abort(cause error) error {
	_ = k.file.Close() // it may be closed already
	for _, path := range []string{k.tmp, k.path} {
		if err := k.s.remove(path); err != nil {
			cause = errors.Join(cause, err)
		}
	}
	k.ended = true
	k.result = fmt.Errorf("write the snapshot %s: %w", k.path, cause)
	return k.result
}
