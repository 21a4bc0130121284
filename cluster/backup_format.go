package cluster

import (
	"io"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/gap"
)

// BackupMagic is what a backup begins with.
const BackupMagic = state.StreamMagic

// BackupInfo says what a backup contains.
type BackupInfo = state.BackupInfo

// SetInfo says what the backup of a set of shards contains.
type SetInfo = state.SetInfo

// CheckBackup reads a backup to its end and checks every byte. Of shards it checks that each slot has one owner.
func CheckBackup(r io.Reader) (BackupInfo, error) { return state.CheckBackup(r) }

// WriteImport writes a state that a new cluster can begin with. changes must call write with its chunks, as
// package engine encodes them. If a key changes several times, the last change counts. latest is the latest
// time of any decision in them, unix ns.
func WriteImport(w io.Writer, latest int64, changes func(write func([]byte) error) error) error {
	return state.WriteImport(w, latest, changes)
}

// WriteConverted is WriteImport for a state of which loss says all that it lacks. A cluster takes any other for a backup
// that was made at its latest time.
func WriteConverted(w io.Writer, latest int64, loss gap.Loss, changes func(write func([]byte) error) error) error {
	return state.WriteConverted(w, latest, loss, changes)
}

// WriteRestored turns the backup of a set of shards into an ImportFile: that of the shard with this ID, or with 0
// that of one cluster with the keys of all. Restored shards form a new set, and know no address of each other
// until [Group.AddShard] connects them.
func WriteRestored(w io.Writer, backup io.ReadSeeker, shard int) error {
	return state.WriteRestored(w, backup, shard)
}

// WriteRewound turns a backup, with or without shards, into an ImportFile whose time is not ahead of now, unix ns. The
// keys keep their usage and their remaining times: see engine.ShiftChunk. shard is that of WriteRestored.
func WriteRewound(w io.Writer, backup io.ReadSeeker, shard int, now int64) error {
	return state.WriteRewound(w, backup, shard, now)
}
