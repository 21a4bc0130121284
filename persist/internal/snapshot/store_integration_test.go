//go:build integration

package snapshot

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/persist/internal/disktest"
)

// TestSnapshotsAreReadWhileOthersAreMade runs everything at once.
func TestSnapshotsAreReadWhileOthersAreMade(t *testing.T) {
	s := newStore(t, t.TempDir(), Options{})
	const size, rounds = 300_000, 30
	disktest.WriteSnapshot(t, s, 1, size)
	ctx, done := context.WithTimeout(t.Context(), time.Minute)
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for ctx.Err() == nil {
				list, err := s.List()
				if err != nil || len(list) == 0 {
					t.Errorf("%d are listed, %v", len(list), err)
					return
				}
				m, b, err := disktest.ReadSnapshot(s, list[0].ID)
				if (err != nil && !errors.Is(err, os.ErrNotExist)) || (err == nil && !bytes.Equal(b, disktest.RandomBytes(m.Index, size))) {
					t.Errorf("%d bytes, %v", len(b), err)
					return
				}
			}
		})
	}
	for i := range uint64(rounds) {
		disktest.WriteSnapshot(t, s, 2+i, size)
	}
	done()
	wg.Wait()
}
