//go:build integration && unix

package persist

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/boltfile"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

// A fault is what happens to a file under a running Flusher.
type fault struct {
	ruin   func(f *os.File) error
	during bool // within a transaction, when all checks are done; or before it
}

var faults = map[string]fault{
	"pages overwritten":               {overwrite, false},
	"pages overwritten, late":         {overwrite, true},
	"all but the free list, late":     {overwriteData, true},
	"cut short":                       {cutShort, false},
	"cut short, late":                 {cutShort, true},
	"cut to nothing, late":            {func(f *os.File) error { return f.Truncate(0) }, true},
	"the free list overwritten, late": {overwriteList, true},
}

func overwrite(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return scribble(f, 2*boltdb.PageSize, info.Size())
}

func cutShort(f *os.File) error { return f.Truncate(3 * boltdb.PageSize) }

// overwriteData overwrites all pages but bbolt's own, so that a rollback gets
// as far as it can.
func overwriteData(f *os.File) error {
	from, to, size, err := list(f)
	if err != nil {
		return err
	}
	return errors.Join(scribble(f, 2*boltdb.PageSize, from), scribble(f, to, size))
}

func overwriteList(f *os.File) error {
	from, to, _, err := list(f)
	if err != nil {
		return err
	}
	return scribble(f, from, to)
}

// list is where the first page of the free list is.
func list(f *os.File) (from, to, size int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, 0, 0, err
	}
	b, err := boltfile.Open(f, info.Size())
	if err != nil {
		return 0, 0, 0, err
	}
	if !b.ListsFree() {
		return 0, 0, 0, errors.New("the file has no list of free pages")
	}
	from = b.FreeList()
	return from, from + boltdb.PageSize, info.Size(), nil
}

// scribble writes random bytes over a part of a file, in place.
func scribble(f *os.File, from, to int64) error {
	b := make([]byte, max(0, to-from))
	_, _ = rand.Read(b) // never fails
	_, err := f.WriteAt(b, from)
	return err
}

// TestTheProcessSurvivesADamagedMap ruins the state file under a Flusher, of
// which bbolt has a map in memory: a Save is an error then, and the process goes
// on. Each fault has a process of its own, which it may end.
func TestTheProcessSurvivesADamagedMap(t *testing.T) {
	if name := os.Getenv(disktest.ChildEnv); name != "" {
		survive(t, faults[name])
		return
	}
	for name := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+strings.SplitN(t.Name(), "/", 2)[0]+"$", "-test.v")
			cmd.Env = append(os.Environ(), disktest.ChildEnv+"="+name, "TMPDIR="+t.TempDir()) // it ends without tidying up
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.Contains(string(out), disktest.Survived) {
				t.Fatalf("the process did not survive: %v\n%s", err, out[:min(len(out), 4000)])
			}
		})
	}
}

func survive(t *testing.T, what fault) {
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	var whole []byte // before the fault
	go disktest.LimitMemory()
	armed := false
	ruin := func() {
		if !armed {
			return
		}
		armed = false
		whole, _ = os.ReadFile(path)
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(what.ruin(f), f.Close())
		}
		if err != nil {
			fmt.Println("the file was not ruined:", err)
			os.Exit(1)
		}
	}
	o := still()
	if what.during {
		o.during = ruin
	}
	f, ks := begin(t, dir, o)
	for round := range 3 { // some pages become free
		decide(t, ks, 20_000, round)
		must(t, f.Save())
	}
	armed = true
	if !what.during {
		ruin()
	}
	decide(t, ks, 20_000, 4)
	for i := range 3 {
		if err := f.Save(); err == nil {
			t.Fatalf("save %d of a ruined file succeeded", i)
		} else {
			t.Log(err)
		}
	}
	if i := f.Info(); i.Failing != 3 || i.Changed == 0 {
		t.Fatalf("after three failures: %+v", i)
	}
	// The file comes back, and with it all is well: nothing of what failed has
	// kept a lock.
	must(t, os.WriteFile(path, whole, 0o600))
	must(t, f.Save())
	if got, err := loads(t, disktest.CopyFile(t, path)); err != nil || got != content(ks) {
		t.Fatalf("after the file came back, it is not what was saved: %v", err)
	}
	// Goroutines of bbolt's Close may wait for what broke down: no Close here.
	fmt.Println(disktest.Survived)
	os.Exit(0)
}
