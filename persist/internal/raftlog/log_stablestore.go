package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// Set stores a value under a key.
func (l *Log) Set(key, value []byte) error {
	sum := codec.UpdateChecksum(codec.Checksum(key), value)
	sealed := codec.Order.AppendUint32(slices.Clone(value), sum)
	if err := l.runWrite(func() error { return l.store.Set(key, sealed) }); err != nil {
		return fmt.Errorf("write %q to the log %s: %w", key, l.path, err)
	}
	return nil
}

// Get returns the value under a key. If there is none, the text of the error is "not found", which raft
// expects.
func (l *Log) Get(key []byte) ([]byte, error) {
	value, err := l.readStableValue(key)
	if err == nil || errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return value, err
	}
	return nil, fmt.Errorf("read %q of the log %s: %w", key, l.path, err)
}

// readStableValue reads a value from the StableStore and verifies its checksum.
func (l *Log) readStableValue(key []byte) (b []byte, err error) {
	err = l.runRecoveringPanics(func() (err error) {
		b, err = l.store.Get(key)
		return err
	})
	if err != nil {
		return nil, err
	}
	n := len(b) - 4
	if n < 0 || codec.UpdateChecksum(codec.Checksum(key), b[:n]) != codec.Order.Uint32(b[n:]) {
		return nil, fileerr.Damaged("its checksum is wrong")
	}
	return b[:n], nil
}

// SetUint64 stores a number under a key.
func (l *Log) SetUint64(key []byte, value uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns the number stored under key. It reports a missing key as Get does.
func (l *Log) GetUint64(key []byte) (uint64, error) {
	b, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("read %q of the log %s: the value is not an 8-byte integer", key, l.path)
	}
	return binary.BigEndian.Uint64(b), nil
}
