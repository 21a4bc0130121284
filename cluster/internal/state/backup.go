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
	"github.com/stint-dev/stint/engine/store"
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

	Receipts, Histories int // of request IDs and of usage; they are no part of Keys
	Granted             int // keys with grants, or with the IDs of past ones

	Attachments *policy.Attachments // of the policies, with the server's revisions; nil for one shard in a Set

	// Set is not nil for the backup of a set of shards. Cluster and Index are then those of the first shard, and the
	// other fields cover all.
	Set *SetInfo

	Shard, Slots int // of one shard in a Set, or restored from one: its ID, and how many slots it owns; else 0

	loss gap.Loss // of a cluster that begins with it
}

// backupInfo returns what a head says of its stream.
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

// countRecord counts a record by its kind, and reports whether it is one of Keys.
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
	return !engine.IsAccount(c.DB)
}

// readAhead is the size of the buffer for reading a backup, in bytes.
const readAhead = 64 << 10

// CheckBackup reads a backup to its end and checks every byte. Of shards it checks that each slot has one owner.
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

// collectAttachments applies a change to a set if it affects attachments.
func collectAttachments(to *policy.Set, c *engine.Change) {
	if c.Op == policy.SetAttachment || c.Op == engine.OpClearPolicies {
		_ = to.Change(uint8(c.Op), c.Key) // they are only shown, and a restore reports one that is damaged
	}
}

// ErrUnrestored means that the state of shards has not passed through WriteRestored.
var ErrUnrestored = errors.New("no cluster can begin with this file")

// openBackup is openStream for a state that a cluster can begin with. The snapshot of a running shard is none: it has
// only some of the keys, and the addresses of the other shards. What WriteRestored makes has no cluster.
func openBackup(r *bufio.Reader) (*streamReader, error) {
	if isShardedBackup(r) {
		return nil, fmt.Errorf("%w: it is the backup of all shards, which stint restore merges, and of which stint restore --shard takes one", ErrUnrestored)
	}
	s, err := openStream(r)
	if err == nil && s.header.Shard != nil && s.header.Meta.Settings.ClusterID != "" {
		return nil, fmt.Errorf("%w: it is a snapshot of shard %d alone. Copy all shards with stint backup FILE --from ADDR, and give that file to stint restore", ErrUnrestored, s.header.Shard.ID)
	}
	return s, err
}

// ImportedShard reads the head of a state that a cluster is to begin with, and returns the ID of the shard that the
// cluster becomes; 0: none.
func ImportedShard(r io.Reader) (int, error) {
	s, err := openBackup(bufio.NewReader(r))
	if err != nil {
		return 0, err
	}
	return s.header.backupInfo().Shard, nil
}

// WriteImport writes a state that a new cluster can begin with. changes must call write with its chunks, as
// package engine encodes them. If a key changes several times, the last change counts. latest is the latest
// time of any decision in them, unix ns.
func WriteImport(w io.Writer, latest int64, changes func(write func([]byte) error) error) error {
	return writeChanges(w, streamHeader{Latest: latest}, changes)
}

// WriteConverted is WriteImport for a state of which loss says all that it lacks.
func WriteConverted(w io.Writer, latest int64, loss gap.Loss, changes func(write func([]byte) error) error) error {
	return writeChanges(w, streamHeader{Latest: latest, Meta: meta{Settings: Settings{Loss: loss}}, Converted: true}, changes)
}

func writeChanges(w io.Writer, h streamHeader, changes func(write func([]byte) error) error) error {
	h.Encoding = engine.FormatLevel
	return writeStream(w, h, func(write func([]byte) error) (int, error) { return 0, changes(write) })
}

// WriteBackup writes the state as the backup of a cluster without shards. Of a shard, that has only its own keys.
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

// Adopt turns a backup into a snapshot of this cluster, which needs a different head. It returns the snapshot
// and its size.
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
	begin, err := backup.Seek(0, io.SeekCurrent) // of the chunks
	if err != nil {
		return nil, 0, err
	}
	s.Lock()
	h := s.snapshotHeader()
	s.Unlock()
	h.Latest, h.Encoding = max(from.header.Latest, h.Latest), from.header.Encoding
	h.Scripts, h.Shard = from.header.Scripts, from.header.Shard
	h.Meta.Settings.Loss = info.loss
	if level := h.Meta.Settings.Level; h.Shard != nil && level < store.ShardsLevel {
		return nil, 0, fmt.Errorf("it is shard %d, which needs format level %d, and the new cluster has level %d: upgrade all its nodes, and restore into an empty directory again", h.Shard.ID, store.ShardsLevel, level)
	}
	// The other founders are added afterwards, so one that cannot read these values is refused.
	h.Meta.Settings.Level = max(h.Meta.Settings.Level, min(h.Encoding, s.o.Level))
	var head bytes.Buffer
	if err := writeHeader(&head, h); err != nil {
		return nil, 0, err
	}
	return io.MultiReader(&head, backup), int64(head.Len()) + end - begin, nil
}
