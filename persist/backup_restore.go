package persist

import (
	"path/filepath"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Restore installs the backup of a single server as the state file of dir. The next start records a gap in the
// usage history. version is this program's version. If the latest decision is after now (unix ns), all timestamps
// are shifted back by the difference; see engine.ShiftChunk. Restore returns the same errors as [Backup].
func Restore(source, dir, version string, now int64) (BackupInfo, error) {
	info, err := restoreBackup(source, dir, version, now, durable.Default)
	return info, fileerr.ForTool(err)
}

func restoreBackup(source, dir, version string, now int64, disk durable.Disk) (BackupInfo, error) {
	// Write the marker file before the state file appears. Without the marker, the backup of a stopped server would
	// look like a state that has lost no usage.
	marking := disk
	marking.Place = func(tmp, dest string) error {
		if err := markRestored(tmp, dest, version, &disk); err != nil {
			return err
		}
		return disk.Place(tmp, dest)
	}
	return backupWithMaxTime(source, filepath.Join(dir, FileName), marking, now)
}

// shiftTimesBack loads the state into r.merged, with all timestamps shifted so that the latest decision is at now.
func (r *StateReader) shiftTimesBack(now int64) error {
	ks, err := engine.New(engine.Options{Unwatched: true})
	if err != nil {
		return err
	}
	ks.Advance(now)
	var shifted []byte
	err = r.Each(func(chunk []byte) (err error) {
		if shifted, err = engine.ShiftChunk(shifted[:0], chunk, r.Latest(), now); err != nil {
			return err
		}
		return ks.Load(shifted)
	})
	r.merged = ks
	return err
}
