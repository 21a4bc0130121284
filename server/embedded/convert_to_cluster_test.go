package embedded

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/persist"
)

// killedDirectory returns that of a killed server with one token taken, which only the journal has.
func killedDirectory(t *testing.T) string {
	t.Helper()
	live := testnet.TempDir(t)
	s := start(t, Config{Dir: live, Interval: time.Hour})
	take(t, clientOf(t, client.Options{Direct: s}), "k")
	return copyDirectory(t, live)
}

func copyDirectory(t *testing.T, source string) string {
	t.Helper()
	dir := testnet.TempDir(t)
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// addImport puts the conversion of the state file in source into dir, and returns its path.
func addImport(t *testing.T, dir, source string) string {
	t.Helper()
	path := filepath.Join(dir, cluster.ImportFile)
	if err := writeImportFile(filepath.Join(source, persist.FileName), path, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAnInterruptedConversionNeedsNoOperator(t *testing.T) {
	killed := killedDirectory(t)
	for name, row := range map[string]struct {
		renamed, suffix string // what differs from a directory with both files
		next            Durability
	}{
		"the import has no name yet":   {renamed: cluster.ImportFile, suffix: ".new", next: DurabilityStrict},
		"both files are there":         {next: DurabilityStrict},
		"both files, and the way back": {next: DurabilityInterval},
		"the journal is not yet aside": {renamed: persist.FileName, suffix: ".imported", next: DurabilityStrict},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyDirectory(t, killed)
			imported := addImport(t, dir, dir)
			if row.renamed != "" {
				path := filepath.Join(dir, row.renamed)
				if err := os.Rename(path, path+row.suffix); err != nil {
					t.Fatal(err)
				}
			}
			s := start(t, Config{Dir: dir, Durability: row.next})
			if n := take(t, clientOf(t, client.Options{Direct: s}), "k"); n != 2 {
				t.Errorf("%d tokens are taken, want 2", n)
			}
			if !isMissing(imported) || !isMissing(imported+".new") {
				t.Error("an import is left")
			}
			if row.next == DurabilityStrict && isMissing(filepath.Join(dir, "state.db.imported.journal")) {
				t.Error("the file that was put aside lacks its journal")
			}
		})
	}
}

func TestTheImportOfAnotherStateIsKept(t *testing.T) {
	dir := killedDirectory(t)
	imported := addImport(t, dir, killedDirectory(t))
	_, err := Start(t.Context(), Config{Dir: dir, Durability: DurabilityStrict})
	if err == nil || !strings.Contains(err.Error(), "holds two states") || isMissing(imported) {
		t.Errorf("the start says %v; the import is gone: %t", err, isMissing(imported))
	}
}

func TestARunningConversionIsNotUndone(t *testing.T) {
	dir := killedDirectory(t)
	imported := addImport(t, dir, dir)
	lock, err := persist.LockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release()
	if _, err := Start(t.Context(), Config{Dir: dir}); !errors.Is(err, persist.ErrLocked) || isMissing(imported) {
		t.Errorf("the start says %v; the import is gone: %t", err, isMissing(imported))
	}
}
