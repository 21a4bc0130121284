package persist

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Info is the former name of [store.SaveStatus].
//
// Deprecated: Use store.SaveStatus.
type Info = store.SaveStatus

// LastSave returns when everything was last known to be on disk.
//
// Deprecated: Use LastSave of [Flusher.Info].
func (f *Flusher) LastSave() time.Time { return f.Info().LastSave }

// Latest returns the time of the latest decision in the file, unix ns. Call it before the flusher starts.
//
// Deprecated: Use Latest of the loaded keyspace, or [StateReader.Latest].
func (st *State) Latest() int64 { return st.hdr.latest }

// Holds reports whether dir has a state file and a Raft log.
//
// Deprecated: Look for [FileName] and [LogFileName] with os.Lstat.
func Holds(dir string) (state, log bool, err error) {
	for name, there := range map[string]*bool{FileName: &state, LogFileName: &log} {
		_, err := os.Lstat(filepath.Join(dir, name))
		*there = err == nil
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, false, err
		}
	}
	return state, log, nil
}

// ReadState reads a state file. It passes the time of the latest decision to the head callback, and then each chunk
// to the changes callback.
//
// Deprecated: Use [OpenState].
func ReadState(source string, head func(latest int64) error, changes func(chunk []byte) error) error {
	r, err := OpenState(source)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := head(r.Latest()); err != nil {
		return err
	}
	return r.Each(changes)
}

// BackupRewound is like Backup. If the latest decision is after now (unix ns), all timestamps in the copy are
// shifted back by the difference. See engine.ShiftChunk.
//
// Deprecated: Use [Restore].
func BackupRewound(source, dest string, now int64) (BackupInfo, error) {
	info, err := backupWithMaxTime(source, dest, durable.Default, now)
	return info, fileerr.ForTool(err)
}

// MarkRestored notes that the state file in dir is a backup, so that the next start of this version records a usage
// gap.
//
// Deprecated: Use [Restore], which marks the file in a crash-safe order.
func MarkRestored(dir, version string) error {
	path := filepath.Join(dir, FileName)
	return markRestored(path, path, version, &durable.Default)
}
