package persist

import (
	"hash/crc32"
	"io"
	"os"

	"github.com/stint-dev/stint/persist/internal/boltfile"
)

// snapshotReader reads a snapshot without mapping it. One goroutine uses it.
type snapshotReader struct {
	path   string
	file   *os.File
	bolt   *boltfile.File
	head   *snapshotHead
	values []boltfile.Value // of the chunks

	release func() // called by Close; may be nil

	next int    // chunk to be read
	buf  []byte // the current chunk
	rest []byte // the part of it that Read has not returned yet
	sum  uint32 // over everything read so far
	err  error  // of a chunk that could not be read
}

// openSnapshot opens a snapshot file. It checks its structure, its head, and that no chunk is missing. Read
// checks the chunks.
func openSnapshot(path string, name snapshotName) (_ *snapshotReader, err error) {
	r := &snapshotReader{path: path}
	defer func() {
		if err != nil {
			r.file.Close()
			err = snapshotKind.refuse(path, err)
		}
	}()
	r.file, r.bolt, err = openDatabase(path)
	if err != nil {
		return nil, err
	}
	var meta boltfile.Value
	size := int64(0)
	err = r.bolt.Scan(func(bucket, key []byte, v boltfile.Value) error {
		if string(bucket) != snapshotBucket {
			return damaged("it holds a bucket %q, which no stint wrote", bucket)
		}
		if string(key) == snapshotMeta {
			meta = v
			return nil
		}
		if i, err := parseChunkKey(key); err != nil || i != uint64(len(r.values)) {
			return damaged("chunk %d is missing", len(r.values))
		}
		r.values = append(r.values, v)
		size += int64(v.Size) - snapshotChunkHeader
		return nil
	})
	if err != nil {
		return nil, err
	}
	b, err := r.bolt.Read(meta, nil)
	if err != nil {
		return nil, err
	}
	r.head, err = parseSnapshotHead(b)
	if err != nil {
		return nil, err
	}
	switch {
	case r.head.name != name:
		return nil, damaged("it is snapshot %s under another name", r.head.name)
	case r.head.chunks != uint64(len(r.values)) || r.head.size != size:
		return nil, damaged("it has %d of %d chunks and %d of %d bytes", len(r.values), r.head.chunks, size, r.head.size)
	}
	return r, nil
}

// Read returns what was written to the snapshot. It checks each chunk before returning it, and the checksum
// of the whole before the last one.
func (r *snapshotReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		if r.next == len(r.values) {
			return 0, io.EOF
		}
		if err := r.chunk(); err != nil {
			r.err = snapshotKind.refuse(r.path, err)
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *snapshotReader) chunk() (err error) {
	r.buf, err = r.bolt.Read(r.values[r.next], r.buf)
	if err != nil {
		return err
	}
	payload, err := openSnapshotChunk(r.buf, r.head.name.random, uint64(r.next))
	if err != nil {
		return err
	}
	r.next++
	r.sum = crc32.Update(r.sum, castagnoli, payload)
	if r.next == len(r.values) && r.sum != r.head.sum {
		return damaged("the chunks are not those that were written")
	}
	r.rest = payload
	return nil
}

// Close closes the file.
func (r *snapshotReader) Close() error {
	if r.release != nil {
		defer r.release()
	}
	return r.file.Close()
}
