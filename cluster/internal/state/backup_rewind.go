package state

import (
	"bufio"
	"io"

	"github.com/stint-dev/stint/engine"
)

// WriteRewound turns any backup into a state that a new cluster can begin with, as WriteRestored does for shards. The
// times of each shard whose latest decision is after now, unix ns, are moved back so that it is at now.
func WriteRewound(w io.Writer, backup io.ReadSeeker, id int, now int64) error {
	r := bufio.NewReaderSize(backup, readAhead)
	if isShardedBackup(r) {
		if _, err := backup.Seek(0, io.SeekStart); err != nil {
			return err
		}
		return writeRestored(w, backup, id, now)
	}
	s, err := openBackup(r)
	if err != nil {
		return err
	}
	h := s.header
	h.Latest = min(h.Latest, now)
	return writeStream(w, h, func(write func([]byte) error) (int, error) {
		var failed error // of w or a patch, which each would take for damage
		err := s.forEachChunk(func(chunk []byte) error {
			failed = s.writeRewound(write, chunk, now)
			return failed
		})
		if failed != nil {
			return 0, failed
		}
		return s.trailer.Keys, err
	})
}

// writeRewound writes a chunk of the stream, with its times moved back if the stream is later than now.
func (s *streamReader) writeRewound(write func([]byte) error, chunk []byte, now int64) (err error) {
	if s.header.Latest > now {
		if chunk, err = engine.ShiftChunk(nil, chunk, s.header.Latest, now); err != nil {
			return err
		}
	}
	return write(chunk)
}
