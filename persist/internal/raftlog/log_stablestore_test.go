package raftlog

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// TestADamagedVoteIsNoVote changes every byte of what is stored.
func TestADamagedVoteIsNoVote(t *testing.T) {
	l := newLog(t, filepath.Join(t.TempDir(), datadir.LogFile), Options{NoSync: true})
	key := []byte("CurrentTerm")
	must(t, l.SetUint64(key, 5))
	stored, err := l.store.Get(key)
	must(t, err)
	for i := range stored {
		bad := bytes.Clone(stored)
		bad[i] ^= 1
		for _, bad := range [][]byte{bad, stored[:i]} {
			must(t, l.store.Set(key, bad))
			if n, err := l.GetUint64(key); !errors.Is(err, fileerr.ErrDamaged) {
				t.Errorf("%x is read as %d, %v", bad, n, err)
			}
		}
	}
	must(t, l.store.Set([]byte("another"), stored))
	if _, err := l.GetUint64([]byte("another")); !errors.Is(err, fileerr.ErrDamaged) {
		t.Errorf("a value under another key: %v", err)
	}
	must(t, l.Close())
}
