package persist

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/persist/internal/journal"
)

func wantLoss(t *testing.T, when, dir string, want gap.Cause) {
	t.Helper()
	r, err := OpenState(dir)
	must(t, err)
	defer r.Close()
	if got := r.Loss(); got.Cause != want {
		t.Errorf("%s: the loss is %+v, want %q", when, got, want)
	}
}

func TestAKillLosesUsageOnlyWhileTheJournalIsStopped(t *testing.T) {
	dir, o := t.TempDir(), journaling()
	o.journalMax = 2 * journal.BlockSize
	f, ks := begin(t, dir, o)
	decide(t, ks, 12, 0)
	wantLoss(t, "with a journal", killedCopy(t, dir), "")
	setLarge(t, ks, 2*journal.BlockSize)
	wantLoss(t, "before the flusher has noticed", killedCopy(t, dir), gap.Crash)
	must(t, f.Save())
	wantLoss(t, "with a new journal", killedCopy(t, dir), "")
	closed(t, f)
	wantLoss(t, "after a clean stop", dir, "")
}

func TestALossOutlastsAKillBeforeItsFlush(t *testing.T) {
	dir, o := t.TempDir(), journaling()
	f, ks := begin(t, dir, o)
	decide(t, ks, 12, 0)
	closed(t, f)
	must(t, MarkRestored(dir))
	var images []string
	o.commit = func(do func() error) error {
		images = append(images, killedCopy(t, dir))
		return do()
	}
	f, _ = begin(t, dir, o)
	for _, image := range images {
		wantLoss(t, "during the start", image, gap.Restore)
	}
	wantLoss(t, "after the start", killedCopy(t, dir), "")
	closed(t, f)
}

func TestAMarkerEndsWhenAnotherVersionHasRun(t *testing.T) {
	dir, o := t.TempDir(), still()
	f, ks := begin(t, dir, o)
	decide(t, ks, 12, 0)
	killed := killedCopy(t, dir)
	closed(t, f)
	wantLoss(t, "without a journal", killed, gap.Crash)

	path := filepath.Join(killed, FileName+MarkerSuffix)
	text, err := os.ReadFile(path)
	must(t, err)
	o.Version = "older"
	f, _ = begin(t, killed, o)
	closed(t, f)
	must(t, os.WriteFile(path, text, 0o600)) // which that version would have left alone
	wantLoss(t, "after a rollback", killed, "")
	for _, damaged := range []string{"", "{", `{"version":2}`} {
		must(t, os.WriteFile(path, []byte(damaged), 0o600))
		wantLoss(t, "with the marker "+damaged, killed, gap.Crash)
	}
}

func TestAStateFileThatWasWrittenAnewIsNoBackup(t *testing.T) {
	dir := t.TempDir()
	f, ks := begin(t, dir, still())
	decide(t, ks, 12, 0)
	must(t, os.Remove(filepath.Join(dir, FileName)))
	closed(t, f)
	wantLoss(t, "after a clean stop", dir, "")
}
