package state

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// The backup of a set of shards is a container of streams:
//
//	"stintsnp", format 2 (1 byte)
//	a header frame with a manifest in JSON
//	the snapshot of each shard as a stream, in the order of the manifest
//
// The container has the same magic number as a stream, so that a release without sharding asks for a newer version.
const shardedBackupFormat = 2

// manifest lists the snapshots in a sharded backup.
type manifest struct {
	// ID is random. It becomes the Shard.Set of all shards restored from this backup, so that they recognize each
	// other but not the original shards.
	ID     string          `json:"id"`
	Shards []manifestEntry `json:"shards"` // sorted by ID, beginning with the first shard
}

type manifestEntry struct {
	ID    int   `json:"id"`
	Bytes int64 `json:"bytes"`
}

// ErrOwners means that the shards' snapshots are inconsistent, for example because a slot moved while they were
// taken.
var ErrOwners = errors.New("the shards' snapshots are inconsistent")

// shardSetChecker verifies that snapshots cover all shards of a deployment, with exactly one owner for each slot.
type shardSetChecker struct {
	first   *streamHeader // the first shard's header
	ids     []int
	slots   Table  // for each slot, its Owner and the highest Epoch in any snapshot
	version uint64 // highest catalog version
	latest  int64
	level   int
	loss    gap.Loss // usage that a restore would lose; combines all snapshots, which were taken at different times
}

// add checks and records the snapshot header of shard id. Shards must be added in manifest order.
func (c *shardSetChecker) add(id int, h *streamHeader) error {
	if h.Shard == nil || h.Shard.ID != id || id > MaxShardID {
		return fmt.Errorf("%w: the snapshot listed for shard %d does not belong to that shard", ErrOwners, id)
	}
	if c.first == nil {
		if id != store.FirstShard {
			return missingShardError(store.FirstShard)
		}
		c.first = h
	} else if last := c.ids[len(c.ids)-1]; id <= last {
		return fmt.Errorf("%w: shard %d is out of order, after shard %d", ErrOwners, id, last)
	}
	if h.Shard.Set != c.first.Shard.Set || c.first.Shard.Catalog.Member(id) == nil {
		return fmt.Errorf("%w: shard %d does not belong to the first shard's deployment", ErrOwners, id)
	}
	for n, rec := range h.Shard.Slots {
		all := &c.slots[n]
		switch {
		case !rec.Settled():
			return fmt.Errorf("%w: slot %d is being moved on shard %d", ErrOwners, n, id)
		case rec.Hold == Owned && all.Owner != 0:
			return fmt.Errorf("%w: shards %d and %d both own slot %d", ErrOwners, all.Owner, id, n)
		case rec.Hold == Owned:
			all.Owner = uint16(id)
		}
		all.Epoch = max(all.Epoch, rec.Epoch)
	}
	c.ids, c.loss = append(c.ids, id), c.loss.Join(h.importLoss())
	c.version, c.latest, c.level = max(c.version, h.Shard.Catalog.Version), max(c.latest, h.Latest), max(c.level, h.Encoding)
	return nil
}

// checkComplete returns an error if a shard is missing or a slot has no owner. Call it after the last add.
func (c *shardSetChecker) checkComplete() error {
	if c.first == nil {
		return missingShardError(store.FirstShard)
	}
	for _, m := range c.first.Shard.Catalog.Members {
		if _, found := slices.BinarySearch(c.ids, m.ID); !found {
			return missingShardError(m.ID)
		}
	}
	if n := slices.IndexFunc(c.slots[:], func(s Slot) bool { return s.Owner == 0 }); n >= 0 {
		return fmt.Errorf("%w: no shard owns slot %d", ErrOwners, n)
	}
	return nil
}

func missingShardError(id int) error { return fmt.Errorf("%w: shard %d is missing", ErrOwners, id) }

// ShardSnapshot is the stream of one shard, for JoinShards.
type ShardSnapshot struct {
	ID    int
	Bytes int64
	io.Reader
}

// JoinShards combines snapshots, which must be sorted by ID, into one sharded backup. It reads only their headers
// before it returns. If the headers are inconsistent, the error wraps ErrOwners.
func JoinShards(snapshots []ShardSnapshot) (io.Reader, error) {
	var begin bytes.Buffer
	m, c, all := manifest{ID: rand.Text()}, new(shardSetChecker), []io.Reader{&begin}
	for _, from := range snapshots {
		read := new(bytes.Buffer)
		s, err := openStream(io.TeeReader(from, read))
		if err != nil {
			return nil, err
		}
		if err := c.add(from.ID, &s.header); err != nil {
			return nil, err
		}
		m.Shards, all = append(m.Shards, manifestEntry{from.ID, from.Bytes}), append(all, read, from)
	}
	if err := c.checkComplete(); err != nil {
		return nil, err
	}
	return io.MultiReader(all...), writeManifest(&begin, m)
}

func writeManifest(w io.Writer, m manifest) error {
	b, err := json.Marshal(m)
	if err == nil {
		_, err = w.Write(append([]byte(StreamMagic), shardedBackupFormat))
	}
	if err != nil {
		return err
	}
	return writeFrame(w, frameKindHeader, b)
}

// isShardedBackup reports whether r starts with a sharded backup. It consumes no input.
func isShardedBackup(r *bufio.Reader) bool {
	begin, _ := r.Peek(len(StreamMagic) + 1) // the next read reports any error
	return bytes.Equal(begin, append([]byte(StreamMagic), shardedBackupFormat))
}

// readShardedBackup reads a sharded backup to its end. visit must read each snapshot to its end.
func readShardedBackup(r *bufio.Reader, visit func(*streamReader) error) (m manifest, c *shardSetChecker, err error) {
	if !isShardedBackup(r) {
		return m, nil, errors.New("the file is not a sharded backup")
	}
	_, _ = r.Discard(len(StreamMagic) + 1) // cannot fail: the bytes were just peeked
	kind, data, err := (&streamReader{r: r}).readFrame()
	if err != nil {
		return m, nil, err
	}
	if kind != frameKindHeader || json.Unmarshal(data, &m) != nil || m.ID == "" {
		return m, nil, fmt.Errorf("%w: it has no list of shards", ErrStream)
	}
	c = new(shardSetChecker)
	for _, p := range m.Shards {
		if _, err := r.Peek(1); err == io.EOF {
			return m, nil, fmt.Errorf("%w: it is truncated, and shard %d is missing", ErrStream, p.ID)
		}
		rest := &io.LimitedReader{R: r, N: p.Bytes}
		s, err := openStream(rest)
		if err == nil {
			if err := c.add(p.ID, &s.header); err != nil {
				return m, nil, err
			}
			err = visit(s)
		}
		if err == nil && rest.N > 0 {
			err = wrapEOFAsTruncated(io.EOF)
		}
		if err != nil {
			return m, nil, fmt.Errorf("shard %d: %w", p.ID, err)
		}
	}
	if _, err := r.Peek(1); err == nil {
		return m, nil, fmt.Errorf("%w: unexpected trailing data", ErrStream)
	} else if err != io.EOF {
		return m, nil, err
	}
	return m, c, c.checkComplete()
}

// isCatalogChange reports whether c affects the catalog, which the first shard maintains for all shards.
func isCatalogChange(c *engine.Change) bool {
	return c.Op.OfPolicies() || engine.InCatalog(c.DB, c.Key)
}

// isAuthoritativeFor reports whether this shard owns the record c in its snapshot, rather than holding a copy.
func (s *Shard) isAuthoritativeFor(c *engine.Change) bool {
	if isCatalogChange(c) {
		return s.First()
	}
	return s.Slots[engine.SlotOf(c.DB, c.Key)].Hold == Owned
}

// SetInfo describes the contents of a sharded backup.
type SetInfo struct {
	Shards []BackupInfo // sorted by Shard; policies and network overrides are counted under the first shard
}

// checkShardedBackup implements CheckBackup for a sharded backup.
func checkShardedBackup(r *bufio.Reader) (m manifest, c *shardSetChecker, all BackupInfo, err error) {
	all.Set = new(SetInfo)
	var kept []byte
	var attached policy.Set
	m, c, err = readShardedBackup(r, func(s *streamReader) error {
		info := s.header.backupInfo()
		count := func(c *engine.Change) bool {
			if !s.header.Shard.isAuthoritativeFor(c) {
				return false
			}
			collectAttachments(&attached, c)
			if info.countRecord(c) {
				info.Keys++
			}
			return true
		}
		err := s.forEachChunk(func(chunk []byte) (err error) {
			kept, err = engine.FilterChunk(kept[:0], chunk, count)
			info.Bytes += int64(len(kept))
			return err
		})
		all.Keys, all.Bytes, all.LoanKeys = all.Keys+info.Keys, all.Bytes+info.Bytes, all.LoanKeys+info.LoanKeys
		all.Receipts, all.Histories = all.Receipts+info.Receipts, all.Histories+info.Histories
		all.Granted += info.Granted
		all.Set.Shards = append(all.Set.Shards, info)
		return err
	})
	if err != nil {
		return m, nil, BackupInfo{}, err
	}
	all.Cluster, all.Index, all.Latest, all.FormatLevel = c.first.Meta.Settings.ClusterID, c.first.Index, c.latest, c.level
	all.Attachments = attached.Attachments()
	return m, c, all, nil
}

// WriteRestored converts a sharded backup into an initial state for a new cluster. It extracts shard id, or merges
// all shards into one unsharded state if id is 0. In both cases the catalog comes from the first shard.
func WriteRestored(w io.Writer, backup io.ReadSeeker, id int) error {
	return writeRestored(w, backup, id, limit.MaxTime)
}

// writeRestored implements WriteRestored, and also shifts timestamps back as WriteRewound describes.
func writeRestored(w io.Writer, backup io.ReadSeeker, id int, now int64) error {
	r := bufio.NewReaderSize(backup, readAhead)
	m, c, _, err := checkShardedBackup(r)
	if err != nil {
		return err
	}
	h := streamHeader{Latest: min(c.latest, now), Encoding: c.level, Scripts: c.first.Scripts}
	h.Meta.Settings.Loss = c.loss
	if id != 0 {
		if !slices.Contains(c.ids, id) {
			return fmt.Errorf("the backup has no shard %d, only %v", id, c.ids)
		}
		h.Shard = c.restoredShard(m.ID, id)
	}
	if _, err := backup.Seek(0, io.SeekStart); err != nil {
		return err
	}
	r.Reset(backup)
	return writeStream(w, h, func(write func([]byte) error) (keys int, err error) {
		var kept []byte
		var failed error // error from w or engine.ShiftChunk; forEachChunk would report it as corruption
		_, _, err = readShardedBackup(r, func(s *streamReader) error {
			from := s.header.Shard
			keep := func(c *engine.Change) bool {
				wanted := from.isAuthoritativeFor(c) && (id == 0 || from.ID == id || isCatalogChange(c))
				if wanted {
					keys++
				}
				return wanted
			}
			return s.forEachChunk(func(chunk []byte) (err error) {
				if kept, err = engine.FilterChunk(kept[:0], chunk, keep); err != nil {
					return err
				}
				failed = s.writeRewound(write, kept, now)
				return failed
			})
		})
		if failed != nil {
			return 0, failed
		}
		return keys, err
	})
}

// restoredShard returns the state of shard id in a newly restored deployment. Its catalog has no rebalance plan,
// and lists the other shards without addresses, so that it never calls the original shards.
func (c *shardSetChecker) restoredShard(set string, id int) *Shard {
	s := &Shard{Set: set, ID: id, Slots: c.slots, Catalog: Catalog{Version: c.version, LastID: c.first.Shard.Catalog.LastID}}
	if s.First() {
		s.Catalog.Version++ // newer than every copy, so that the other shards fetch the whole catalog
	}
	for _, id := range c.ids {
		s.Catalog.Members = append(s.Catalog.Members, ShardMember{ID: id})
	}
	for n := range s.Slots {
		if int(s.Slots[n].Owner) == id {
			s.Slots[n].Hold = Owned
		}
	}
	return s
}
