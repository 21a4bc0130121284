package persist

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/fileerr"
	"github.com/stint-dev/stint/persist/internal/raftlog"
	"github.com/stint-dev/stint/persist/internal/snapshot"
)

// StateReader reads a state file and never writes. It does not map the file into memory. So a corrupt or
// disappearing file causes an error and not a fault, and reading ten million keys does not enlarge the resident
// set.
type StateReader struct {
	path string
	file *os.File
	bolt *boltfile.File
	hdr  *header
	size int64

	level int // the highest format level of the chunks that were read

	merged  *engine.Keyspace // the state in memory, if a journal, patches or a time shift were applied; otherwise nil
	warning string

	journalMissing bool // the header refers to a journal that is missing or empty
}

// OpenState opens a state file that no server is using. source is the file or its data directory. The caller must
// call Close. OpenState applies any crash journal and any patches (partial updates of large values) in memory. In
// that case it needs as much memory as a server.
//
// Errors wrap ErrLocked, ErrForeign, ErrDamaged or ErrFormat, or come from the system.
func OpenState(source string) (*StateReader, error) {
	path, err := resolveStateFile(source)
	if err != nil {
		return nil, err
	}
	r, err := openReader(path, true)
	if err != nil {
		return nil, err
	}
	if err := r.mergeJournalAndPatches(); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// openReader opens a state file, checks its structure (not the chunks yet) and reads its header. If takeSharedLock
// is set, the error is ErrLocked when another process has it open for writing.
func openReader(path string, takeSharedLock bool) (r *StateReader, err error) {
	f, err := fileerr.OpenRegular(path)
	if errors.Is(err, ErrForeign) {
		return nil, stateFileError(path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open the state file: %w", err)
	}
	defer func() {
		if err != nil {
			f.Close()
			err = stateFileError(path, err)
		}
	}()
	if takeSharedLock {
		if err := lockFile(f, false); err != nil {
			if errors.Is(err, ErrLocked) {
				return nil, &fileerr.Error{
					Fact:     fmt.Sprintf("the state file %s is in use by a running stint", path),
					Advice:   "stop it first",
					Sentinel: ErrLocked, Cause: err,
				}
			}
			return nil, err
		}
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	r = &StateReader{path: path, file: f, size: info.Size()}
	if r.size == 0 {
		// A state file is renamed into place only when complete, so stint never leaves an empty file.
		return nil, fileerr.Foreign("it is empty")
	}
	r.bolt, err = boltfile.Open(f, r.size)
	if err != nil {
		return nil, err
	}
	if err := r.readHeader(); err != nil {
		return nil, err
	}
	return r, nil
}

// Warning describes the changes that a crash may have lost. It is empty after a clean stop, and also if the server
// ran without a journal.
func (r *StateReader) Warning() string { return r.warning }

// Close closes the file.
func (r *StateReader) Close() error { return r.file.Close() }

// readHeader checks the whole structure and finds the header.
func (r *StateReader) readHeader() error {
	var raw []byte
	found, others := false, false
	stray := ""
	err := r.bolt.Scan(func(bucket, key []byte, v boltfile.Value) (err error) {
		switch {
		case string(bucket) == headerBucket && string(key) == headerKey:
			found = true
			raw, err = r.bolt.Read(v, nil)
			return err
		case strings.HasPrefix(string(bucket), basePrefix), strings.HasPrefix(string(bucket), deltaPrefix):
			// Chunks are verified later, by forEachChunk.
		default:
			others = true
			stray = string(bucket)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !found {
		switch stray {
		case raftlog.EntryBucket, raftlog.StableBucket:
			return fileerr.Foreign("it is the log of a node with durability strict")
		case snapshot.Bucket:
			return fileerr.Foreign("it is a snapshot of a node with durability strict")
		}
		return fileerr.Foreign("it is a bbolt database of another program")
	}
	if others {
		return fileerr.Damaged("it contains the unknown bucket %q", stray)
	}
	r.hdr, err = parseHeader(raw)
	if err != nil {
		return err
	}
	if r.hdr.tx != r.bolt.Transaction() {
		return fileerr.Damaged("its header was written by transaction %d, but the last transaction is %d", r.hdr.tx, r.bolt.Transaction())
	}
	return nil
}

// forEachChunk calls visit with the payload of each committed chunk, starting with the base, and checks that no
// chunk is missing or corrupt. The payload is valid only during the call.
func (r *StateReader) forEachChunk(visit func(changes []byte) error) error {
	groups := r.hdr.groupsByBucket()
	var buf []byte
	// Buckets are scanned in name order: the base, then the deltas from oldest to newest.
	err := r.bolt.Scan(func(bucket, key []byte, v boltfile.Value) error {
		g := groups[string(bucket)]
		if g == nil {
			return nil // skip the header's bucket, and uncommitted or obsolete buckets
		}
		index, err := boltdb.ParseKey(key)
		if err != nil {
			return fileerr.Damaged("%s: %w", g.position, err)
		}
		if index >= g.want.chunks {
			return nil // left by an interrupted flush
		}
		if index != g.seen.chunks {
			return fileerr.Damaged("%s: chunk %d is missing", g.position, g.seen.chunks)
		}
		if buf, err = r.bolt.Read(v, buf); err != nil {
			return err
		}
		g.position.index = index
		changes, err := verifyChunk(buf, g.position)
		if err != nil {
			return err
		}
		g.seen.add(buf)
		r.level = max(r.level, chunkLevel(buf))
		err = visit(changes)
		switch {
		case errors.Is(err, engine.ErrDamaged):
			return fileerr.Damaged("chunk %d of %s: %w", index, g.position, err)
		case errors.Is(err, engine.ErrVersion):
			return fmt.Errorf("%w: %w", ErrFormat, fmt.Errorf("holds %w", err))
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, g := range groups {
		switch {
		case g.seen.chunks < g.want.chunks:
			return fileerr.Damaged("%s has only %d of %d chunks", g.position, g.seen.chunks, g.want.chunks)
		case g.seen.sum != g.want.sum || g.seen.bytes != g.want.bytes:
			return fileerr.Damaged("the chunks of %s do not match the checksum or size in the header", g.position)
		}
	}
	return nil
}

// load loads all changes into ks. It advances the clock first, so that the keyspace can skip limits that have
// refilled.
func (r *StateReader) load(ks keyspace) error {
	ks.Advance(r.hdr.latest)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	return ks.LoadAll(helpers.Go, r.forEachChunk)
}

// verify decodes all committed chunks, as a restart would, and returns the number of changes other than
// attachments.
func (r *StateReader) verify() (changes int64, err error) {
	err = r.forEachChunk(func(chunk []byte) error {
		return engine.VisitChunk(chunk, func(c *engine.Change) error {
			if c.Op != policy.SetAttachment {
				changes++
			}
			return nil
		})
	})
	return changes, stateFileError(r.path, err)
}

// Latest is the latest time of any decision in the file, unix ns.
func (r *StateReader) Latest() int64 {
	if r.merged != nil {
		return r.merged.Latest()
	}
	return r.hdr.latest
}

// Each passes every chunk of changes to the callback, in order and in the engine's encoding. Loading all chunks
// into a keyspace reproduces the state. A chunk is verified first, and is valid only during the call. If Each
// fails, the caller must discard the earlier chunks too. An error from the callback is returned unchanged.
func (r *StateReader) Each(use func(changes []byte) error) error {
	if r.merged != nil {
		return r.forEachMergedChunk(use)
	}
	var useErr error // the callback's error, kept apart so that it is not reported as file corruption
	err := r.forEachChunk(func(chunk []byte) error {
		if err := engine.VisitChunk(chunk, func(*engine.Change) error { return nil }); err != nil {
			return err
		}
		useErr = use(chunk)
		return useErr
	})
	if useErr != nil {
		return useErr
	}
	return stateFileError(r.path, err)
}

// resolveStateFile returns path if it is a file, or the state file in path if it is a directory.
func resolveStateFile(path string) (string, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", cmp.Or(fileerr.ForTool(datadir.RejectOrphanJournal(path)), error(messageError{"there is no file or directory " + path, fs.ErrNotExist}))
	case err != nil:
		return "", fmt.Errorf("stat the state file or data directory: %w", err)
	case !info.IsDir():
		return path, nil
	}
	file := filepath.Join(path, FileName)
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		if err := datadir.RejectOrphanJournal(file); err != nil {
			return "", fileerr.ForTool(err)
		}
		return "", messageError{fmt.Sprintf("the directory %s holds no %s: no server has kept its state there", path, FileName), fs.ErrNotExist}
	}
	return file, nil
}
