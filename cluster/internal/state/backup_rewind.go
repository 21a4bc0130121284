package state

import (
	"bufio"
	"io"

	"github.com/stint-dev/stint/engine"
)

// WriteRewound converts a backup, sharded or not, into an initial state for a new cluster; see WriteRestored. If a
// shard's latest decision is after now (unix ns), all the shard's timestamps are shifted back by the difference.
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
		var failed error // error from w or engine.ShiftChunk; forEachChunk would report it as corruption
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

// writeRewound writes a chunk, shifting its timestamps back if the stream's latest decision is after now.
func (s *streamReader) writeRewound(write func([]byte) error, chunk []byte, now int64) (err error) {
	if s.header.Latest > now {
		if chunk, err = engine.ShiftChunk(nil, chunk, s.header.Latest, now); err != nil {
			return err
		}
	}
	return write(chunk)
}
