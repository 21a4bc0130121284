package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// convertBytes is how much a conversion copies per append, roughly.
const convertBytes = 1 << 20

// convertStore copies the log from bbolt to a WAL or the reverse, and closes l. Renaming the copy's raft.db into
// place is the commit point: a crash leaves either the complete old log or the complete new log.
func (l *Log) convertStore(o Options) error {
	tmp := l.path + datadir.TempSuffix
	defer os.Remove(tmp)
	err := l.copyTo(tmp, o)
	if err != nil && l.wal == nil {
		_ = l.dropSegments(o) // frees space on a full disk; on failure, the next start retries
	}
	if err := errors.Join(err, l.Close()); err != nil {
		return err
	}
	if err := o.runStepHook("rename"); err != nil {
		return err
	}
	return durable.Default.Rename(tmp, l.path)
}

// copyTo copies the log to a new log at path, and verifies the copy.
func (l *Log) copyTo(path string, o Options) error {
	n, err := newEmptyLog(path, l.walDir, o)
	if err != nil {
		return err
	}
	onBolt := l
	if n.wal == nil {
		onBolt = n
	}
	if err = onBolt.Set(convertingKey, []byte{1}); err == nil {
		err = l.copyStableStore(n)
	}
	if err == nil {
		err = l.copyEntries(n)
	}
	if err := errors.Join(err, n.Close()); err != nil {
		return err
	}
	if n, err = loadLog(path, l.walDir, o); err != nil {
		return err
	}
	if len(n.entries) != len(l.entries) {
		err = fileerr.Damaged("the copy has %d entries, expected %d", len(n.entries), len(l.entries))
	}
	return errors.Join(err, n.Close())
}

func (l *Log) copyStableStore(to *Log) error {
	for _, key := range l.keys {
		if slices.ContainsFunc([][]byte{logFormatKey, manifestKey, convertingKey}, func(k []byte) bool { return bytes.Equal(k, key) }) {
			continue
		}
		value, err := l.Get(key)
		if err == nil {
			err = to.Set(key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) copyEntries(to *Log) error {
	var batch []*raft.Log
	size := 0
	for i, have := range l.entries {
		e := new(raft.Log)
		if err := l.GetLog(have.index, e); err != nil {
			return err
		}
		batch, size = append(batch, e), size+int(have.size)
		if size >= convertBytes || i+1 == len(l.entries) || l.entries[i+1].index != have.index+1 {
			if err := to.StoreLogs(batch); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
	}
	return nil
}

// isConverting reports whether this bbolt log is marked as the source or target of a conversion. If so, any WAL
// segments beside it are leftovers. Otherwise they may be the real log.
func (l *Log) isConverting() bool {
	b, _ := l.readStableValue(convertingKey) // the key may be absent; its checksum was verified when the log was opened
	return len(b) > 0
}

// dropSegments deletes the segments that a finished or interrupted conversion has left beside a bolt log.
func (l *Log) dropSegments(o Options) error {
	if !l.isConverting() {
		return nil
	}
	names, err := datadir.ListSegments(l.walDir)
	if err != nil {
		return err
	}
	files := walFiles{o: o}
	for _, name := range append(names, spareName) {
		if err := files.Delete(l.walDir, name); err != nil {
			return err
		}
	}
	if err := durable.Default.SyncDir(l.walDir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	_ = os.Remove(l.walDir) // the directory stays if it is a mount point or holds other files
	if err := durable.Default.SyncDir(filepath.Dir(l.walDir)); err != nil {
		return err
	}
	return l.Set(convertingKey, nil)
}
