package snapshot

import (
	"io"
	"os"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// snapshotKind holds the text for error messages about a snapshot.
var snapshotKind = fileerr.Kind{
	Name:      "snapshot",
	IfNewer:   "use the version of stint that wrote it",
	IfDamaged: "move it away; if the node then does not start, " + fileerr.ReplaceNode,
}

// fileReader reads a snapshot without mapping it. One goroutine uses it.
type fileReader struct {
	path   string
	file   *os.File
	bolt   *boltfile.File
	header *fileHeader
	values []boltfile.Value // locations of the chunks

	release func() // called by Close; may be nil

	next int    // index of the next chunk to read
	buf  []byte // the current chunk
	rest []byte // the part of buf that Read has not returned yet
	sum  uint32 // checksum of the payloads read so far
	err  error  // sticky error from reading a chunk
}

// openFile opens a snapshot file. It checks the structure, the header, and that no chunk is missing. Read checks
// the chunks.
func openFile(path string, name fileName) (_ *fileReader, err error) {
	r := &fileReader{path: path}
	defer func() {
		if err != nil {
			r.file.Close()
			err = snapshotKind.Reject(path, err)
		}
	}()
	r.file, r.bolt, err = boltdb.OpenUnmapped(path)
	if err != nil {
		return nil, err
	}
	var meta boltfile.Value
	size := int64(0)
	err = r.bolt.Scan(func(bucket, key []byte, v boltfile.Value) error {
		if string(bucket) != Bucket {
			return fileerr.Damaged("it contains the unknown bucket %q", bucket)
		}
		if string(key) == headerKey {
			meta = v
			return nil
		}
		if i, err := boltdb.ParseKey(key); err != nil || i != uint64(len(r.values)) {
			return fileerr.Damaged("chunk %d is missing", len(r.values))
		}
		r.values = append(r.values, v)
		size += int64(v.Size) - chunkHeader
		return nil
	})
	if err != nil {
		return nil, err
	}
	b, err := r.bolt.Read(meta, nil)
	if err != nil {
		return nil, err
	}
	r.header, err = parseHeader(b)
	if err != nil {
		return nil, err
	}
	switch {
	case r.header.name != name:
		return nil, fileerr.Damaged("its file name does not match the snapshot ID %s in its header", r.header.name)
	case r.header.chunks != uint64(len(r.values)) || r.header.size != size:
		return nil, fileerr.Damaged("it has %d of %d chunks and %d of %d bytes", len(r.values), r.header.chunks, size, r.header.size)
	}
	return r, nil
}

// Read reads the snapshot's content. It verifies each chunk before returning its data, and verifies the overall
// checksum before returning the last chunk.
func (r *fileReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		if r.next == len(r.values) {
			return 0, io.EOF
		}
		if err := r.readNextChunk(); err != nil {
			r.err = snapshotKind.Reject(r.path, err)
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *fileReader) readNextChunk() (err error) {
	r.buf, err = r.bolt.Read(r.values[r.next], r.buf)
	if err != nil {
		return err
	}
	payload, err := verifyChunk(r.buf, r.header.name.random, uint64(r.next))
	if err != nil {
		return err
	}
	r.next++
	r.sum = codec.UpdateChecksum(r.sum, payload)
	if r.next == len(r.values) && r.sum != r.header.sum {
		return fileerr.Damaged("the chunks do not match the checksum in the header")
	}
	r.rest = payload
	return nil
}

// Close closes the file.
func (r *fileReader) Close() error {
	if r.release != nil {
		defer r.release()
	}
	return r.file.Close()
}
