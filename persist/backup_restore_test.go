package persist

import (
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/persist/internal/durable"
)

// The backup is of a stopped server, so only the marker tells it from a state that lacks nothing.
func TestAnInterruptedRestoreHasItsGapOrCanBeRepeated(t *testing.T) {
	stopped := t.TempDir()
	f, ks := begin(t, stopped, still())
	decide(t, ks, 12, 0)
	closed(t, f)
	source := filepath.Join(stopped, FileName)

	dir := t.TempDir()
	var images []string
	disk := durable.Default
	disk.SyncDir = func(string) error {
		images = append(images, killedCopy(t, dir))
		return nil
	}
	must(t, second(restoreBackup(source, dir, "test", limit.MaxTime, disk)))
	if len(images) != 2 {
		t.Fatalf("%d syncs of the directory, want one for the marker and one for the state file", len(images))
	}
	for _, image := range images {
		holds, err := ScanDir(image)
		must(t, err)
		if !holds.State {
			must(t, second(Restore(source, image, "test", limit.MaxTime)))
		}
		wantLoss(t, "after a crash", image, gap.Restore)
		restarts(t, image, still(), content(ks))
	}
}
