package state

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// BackupInfo describes the contents of a backup.
type BackupInfo struct {
	Cluster string
	Latest  int64  // time of the latest decision, unix ns
	Index   uint64 // Raft index of the last included entry
	Keys    int
	Bytes   int64 // total size of the keys and their state

	FormatLevel int // format level needed to read the backup
	LoanKeys    int // token buckets with loans, which may have expired

	Receipts, Histories int // numbers of request ID receipts and usage histories; not included in Keys
	Granted             int // number of keys with grants, or with IDs of past grants

	Attachments *policy.Attachments // data attached to the policies, including the server's revisions; nil for a shard within a Set

	// Set is non-nil for a sharded backup. Cluster and Index then describe the first shard, and the other fields
	// cover all shards.
	Set *SetInfo

	Shard, Slots int // shard ID and number of owned slots, for a shard in a Set or restored from a Set; otherwise 0

	loss gap.Loss // the counted usage that restoring this backup would lose
}

// backupInfo returns the BackupInfo fields that the header alone determines.
func (h *streamHeader) backupInfo() BackupInfo {
	info := BackupInfo{Cluster: h.Meta.Settings.ClusterID, Latest: h.Latest, Index: h.Index, FormatLevel: h.Encoding, loss: h.importLoss()}
	if h.Shard != nil {
		info.Shard = h.Shard.ID
		for _, rec := range h.Shard.Slots {
			if rec.Hold == Owned {
				info.Slots++
			}
		}
	}
	return info
}

// countRecord increments the counter for the record's kind, and reports whether the record counts towards Keys.
func (info *BackupInfo) countRecord(c *engine.Change) (isKey bool) {
	switch {
	case c.Op != engine.OpPut:
	case c.Value.Kind == limit.KindLoans:
		info.LoanKeys++
	case c.Value.Kind == limit.KindReceipt:
		info.Receipts++
		if info.loss != (gap.Loss{}) {
			engine.NoteReceipt(&info.loss, &c.Value)
		}
	case c.Value.Kind == limit.KindLedger:
		info.Histories++
	case c.Value.Kind == limit.KindGrants:
		info.Granted++
	}
	return !engine.IsAccount(c.DB) && c.Op != policy.SetAttachment
}

// readAhead is the size of the buffer for reading a backup, in bytes.
const readAhead = 64 << 10

// CheckBackup reads and verifies a whole backup. For a sharded backup, it also checks that each slot has exactly
// one owner.
func CheckBackup(r io.Reader) (BackupInfo, error) {
	buffered := bufio.NewReaderSize(r, readAhead)
	if isShardedBackup(buffered) {
		_, _, info, err := checkShardedBackup(buffered)
		return info, err
	}
	s, err := openBackup(buffered)
	if err != nil {
		return BackupInfo{}, err
	}
	info := s.header.backupInfo()
	var attached policy.Set
	hidden := 0
	count := func(c *engine.Change) error {
		collectAttachments(&attached, c)
		if !info.countRecord(c) {
			hidden++
		}
		return nil
	}
	err = s.forEachChunk(func(b []byte) error { return engine.VisitChunk(b, count) })
	info.Keys, info.Bytes, info.Attachments = s.trailer.Keys-hidden, s.trailer.Bytes, attached.Attachments()
	return info, err
}

// collectAttachments applies c to the policy set if c affects attachments.
func collectAttachments(to *policy.Set, c *engine.Change) {
	if c.Op == policy.SetAttachment || c.Op == engine.OpClearPolicies {
		_ = to.Change(uint8(c.Op), c.Key) // the set is only displayed, so errors are ignored; a restore reports corrupt attachments
	}
}

// ErrUnrestored means that a cluster cannot start from a file of sharded state, because WriteRestored has not
// converted it.
var ErrUnrestored = errors.New("a cluster cannot start from this file")

// openBackup is like openStream, but accepts only a state from which a new cluster can start. It rejects the
// snapshot of a running shard, which has only some of the keys and holds the addresses of the other shards. It
// accepts a shard extracted by WriteRestored, which has an empty cluster ID.
func openBackup(r *bufio.Reader) (*streamReader, error) {
	if isShardedBackup(r) {
		return nil, fmt.Errorf("%w: it is the backup of all shards: merge them with stint restore, or extract one with stint restore --shard", ErrUnrestored)
	}
	s, err := openStream(r)
	if err == nil && s.header.Shard != nil && s.header.Meta.Settings.ClusterID != "" {
		return nil, fmt.Errorf("%w: it is a snapshot of shard %d alone. Copy all shards with stint backup FILE --from ADDR, and give that file to stint restore", ErrUnrestored, s.header.Shard.ID)
	}
	return s, err
}

// ImportedShard reads the header of an import file, and returns the shard ID that the importing cluster will have,
// or 0 if the cluster will be unsharded.
func ImportedShard(r io.Reader) (int, error) {
	s, err := openBackup(bufio.NewReader(r))
	if err != nil {
		return 0, err
	}
	return s.header.backupInfo().Shard, nil
}

// WriteConverted writes an initial state for a new cluster. The changes function must call write with each chunk, in
// the engine's encoding. If a key changes several times, the last change wins. latest is the time of the latest
// decision, unix ns. The import does not count as a restore from a backup: the new cluster reports only the lost
// usage that the loss argument describes.
func WriteConverted(w io.Writer, latest int64, loss gap.Loss, changes func(write func([]byte) error) error) error {
	h := streamHeader{Encoding: engine.FormatLevel, Latest: latest, Meta: meta{Settings: Settings{Loss: loss}}, Converted: true}
	return writeStream(w, h, func(write func([]byte) error) (int, error) { return 0, changes(write) })
}

// WriteBackup writes the state as the backup of an unsharded cluster. On a shard, the backup contains only that
// shard's keys.
func (s *State) WriteBackup(w io.Writer) error {
	s.Lock()
	h := s.snapshotHeader()
	frozen, err := s.o.Keyspace.Freeze()
	s.Unlock()
	if err != nil {
		return fmt.Errorf("freeze the state: %w", err)
	}
	defer frozen.Close()
	h.Shard = nil
	return (&snapshot{h, frozen}).write(w)
}

// Adopt turns a backup into a snapshot of this cluster by replacing its header. It returns the snapshot and its
// size in bytes.
func (s *State) Adopt(backup io.ReadSeeker) (snapshot io.Reader, size int64, err error) {
	if _, err := ImportedShard(backup); err != nil {
		return nil, 0, err
	}
	if _, err := backup.Seek(0, io.SeekStart); err != nil {
		return nil, 0, err
	}
	info, err := CheckBackup(backup)
	if err != nil {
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
	begin, err := backup.Seek(0, io.SeekCurrent) // offset of the first chunk
	if err != nil {
		return nil, 0, err
	}
	s.Lock()
	h := s.snapshotHeader()
	s.Unlock()
	h.Latest, h.Encoding = max(from.header.Latest, h.Latest), from.header.Encoding
	h.Scripts, h.Shard = from.header.Scripts, from.header.Shard
	h.Meta.Settings.Loss = info.loss
	// Raise the cluster's format level to the backup's. The other initial nodes join later, and are rejected if
	// they cannot read this level.
	h.Meta.Settings.Level = max(h.Meta.Settings.Level, min(h.Encoding, s.o.Level))
	var head bytes.Buffer
	if err := writeHeader(&head, h); err != nil {
		return nil, 0, err
	}
	return io.MultiReader(&head, backup), int64(head.Len()) + end - begin, nil
}
