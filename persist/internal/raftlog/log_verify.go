package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// scanFile checks the structure of the file, records its entries, and returns the keys of the StableStore. It
// only reads, and does not map the file.
func (l *Log) scanFile() (keys [][]byte, err error) {
	f, b, err := boltdb.OpenUnmapped(l.path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	err = b.Scan(func(bucket, key []byte, v boltfile.Value) error {
		switch string(bucket) {
		case EntryBucket:
			index, err := boltdb.ParseKey(key)
			if err != nil {
				return fileerr.Damaged("an entry has an invalid key length of %d bytes", len(key))
			}
			l.entries = append(l.entries, entryMeta{index, uint32(v.Size)})
			l.bytes += int64(v.Size)
		case StableBucket:
			keys = append(keys, append([]byte(nil), key...))
		default:
			return fileerr.Foreign("it contains the unknown bucket %q", bucket)
		}
		return nil
	})
	return keys, err
}

// verify checks the format version, and reads and checks every StableStore value and entry. It loads the WAL, if
// there is one.
func (l *Log) verify(o Options) error {
	b, err := l.readStableValue(logFormatKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return fileerr.Foreign("it is the log of another program")
	}
	if err != nil {
		return err
	}
	if len(b) != 8 {
		return fileerr.Damaged("its format version is not an 8-byte integer")
	}
	format := binary.BigEndian.Uint64(b)
	if format == 0 || format > logFormat {
		return fmt.Errorf("%w: %w", fileerr.ErrFormat, fmt.Errorf("is of format %d, and this program reads up to format %d", format, logFormat))
	}
	for _, key := range l.keys {
		if _, err := l.readStableValue(key); err != nil {
			return fileerr.Damaged("the value %q: %s", key, fileerr.Reason(err))
		}
	}
	if format == walFormat {
		manifest, err := l.readStableValue(manifestKey)
		if err != nil || len(l.entries) > 0 {
			return fileerr.Damaged("it uses a WAL, but has entries in bbolt or lacks the WAL manifest")
		}
		l.wal = newWAL(l.walDir, o, l.saveManifest)
		return l.wal.load(manifest, l.trackEntry)
	}
	if !l.isConverting() {
		if err := checkNoSegments(l.walDir, "it lists no WAL segments"); err != nil {
			return err
		}
	}
	var e raft.Log
	for _, have := range l.entries {
		if err := l.readEntry(have.index, &e); err != nil {
			return fileerr.Damaged("entry %d: %s", have.index, fileerr.Reason(err))
		}
	}
	return nil
}
