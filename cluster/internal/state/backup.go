package state

import (
	"bufio"
	"bytes"
	"io"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// BackupInfo says what a backup holds.
type BackupInfo struct {
	Cluster string
	Latest  int64  // latest time of any decision in it, unix ns
	Index   uint64 // of the last entry in it
	Keys    int
	Bytes   int64 // of keys and their state

	FormatLevel int // that a program needs to read it
	LoanKeys    int // token buckets with loans, which may have expired
}

// CheckBackup reads a backup to its end and checks every byte.
func CheckBackup(r io.Reader) (BackupInfo, error) {
	s, err := openStream(bufio.NewReaderSize(r, 1<<20))
	if err != nil {
		return BackupInfo{}, err
	}
	loanKeys := 0
	count := func(c *engine.Change) error {
		if c.Op == engine.OpPut && c.Value.Kind == limit.KindLoans {
			loanKeys++
		}
		return nil
	}
	err = s.each(func(b []byte) error { return engine.VisitChunk(b, count) })
	return BackupInfo{s.head.Meta.Settings.ClusterID, s.head.Latest, s.head.Index, s.tail.Keys, s.tail.Bytes, s.head.Encoding, loanKeys}, err
}

// WriteImport writes a state that a new cluster can begin with. changes must call write with its chunks, as
// package engine encodes them. If a key changes several times, the last change counts. latest is the latest
// time of any decision in them, unix ns.
func WriteImport(w io.Writer, latest int64, changes func(write func([]byte) error) error) error {
	return writeStream(w, head{Latest: latest, Encoding: engine.FormatLevel}, func(write func([]byte) error) (int, error) {
		return 0, changes(write)
	})
}

// Adopt turns a backup into a snapshot of this cluster, which needs a different head. It returns the snapshot
// and its size.
func (s *State) Adopt(backup io.ReadSeeker) (snapshot io.Reader, size int64, err error) {
	if _, err := CheckBackup(backup); err != nil {
		return nil, 0, err
	}
	end, err := backup.Seek(0, io.SeekEnd)
	if err == nil {
		_, err = backup.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, 0, err
	}
	from, err := openStream(backup)
	if err != nil {
		return nil, 0, err
	}
	begin, err := backup.Seek(0, io.SeekCurrent) // of the chunks
	if err != nil {
		return nil, 0, err
	}
	s.Lock()
	h := s.head()
	s.Unlock()
	h.Latest, h.Encoding = max(from.head.Latest, h.Latest), from.head.Encoding
	h.Scripts = from.head.Scripts
	var head bytes.Buffer
	if err := writeHead(&head, h); err != nil {
		return nil, 0, err
	}
	return io.MultiReader(&head, backup), int64(head.Len()) + end - begin, nil
}
