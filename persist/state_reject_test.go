package persist

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist/internal/boltdb"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
)

func TestModesOfWhatIsCreated(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	f, _ := begin(t, dir, still())
	if err := f.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]fs.FileMode{dir: 0o700, filepath.Join(dir, FileName): 0o600, filepath.Join(dir, lockName): 0o600} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has mode %o, want %o", path, got, want)
		}
	}
	dirs, _ := os.ReadDir(dir)
	if len(dirs) != 2 {
		t.Fatalf("more than the state and the lock: %v", dirs)
	}
}

func TestAnIncompleteNewFileIsReplaced(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, FileName+datadir.TempSuffix), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	st, err := Open(dir, still())
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	info, err := st.Load(newKeyspace(t))
	if err != nil || !info.Created {
		t.Fatalf("%+v, %v", info, err)
	}
}

// putHeader is what a program of another time might have written.
func putHeader(change func(h *header)) func(tx *bolt.Tx) error {
	return func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(headerBucket))
		if err != nil {
			return err
		}
		h := &header{format: FormatVersion, tx: uint64(tx.ID()), deltas: []chunkGroup{{id: 1}}, writtenBy: "9.9.9"}
		change(h)
		return b.Put([]byte(headerKey), h.append(nil))
	}
}

func TestOtherFilesAreRefusedAndNotTouched(t *testing.T) {
	cases := map[string]struct {
		make func(t *testing.T, path string)
		want error
		say  string
	}{
		"empty": {func(t *testing.T, path string) { os.WriteFile(path, nil, 0o600) }, ErrForeign, "it is empty"},
		"text": {func(t *testing.T, path string) {
			os.WriteFile(path, bytes.Repeat([]byte("some text\n"), 10_000), 0o600)
		}, ErrForeign, "not a bbolt database"},
		"zeros":  {func(t *testing.T, path string) { os.WriteFile(path, make([]byte, 65536), 0o600) }, ErrForeign, "not a bbolt database"},
		"folder": {func(t *testing.T, path string) { os.Mkdir(path, 0o700) }, ErrForeign, "not a regular file"},
		"another program's database": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, func(tx *bolt.Tx) error {
				b, err := tx.CreateBucket([]byte("users"))
				if err != nil {
					return err
				}
				return b.Put([]byte("root"), []byte("toor"))
			})
		}, ErrForeign, "another program"},
		"a newer format": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, putHeader(func(h *header) { h.format = FormatVersion + 1 }))
		}, ErrFormat, `format 2, written by stint "9.9.9"`},
		"format 0": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, putHeader(func(h *header) { h.format = 0 }))
		}, ErrFormat, "format 0"},
		"a write by another program": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, putHeader(func(h *header) {}))
			disktest.UpdateBolt(t, path, func(tx *bolt.Tx) error { return nil })
		}, ErrDamaged, "transaction"},
		"a bucket of no stint": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, func(tx *bolt.Tx) error {
				b, _ := tx.CreateBucket([]byte("other"))
				_ = b.Put([]byte("k"), nil)
				return putHeader(func(h *header) {})(tx)
			})
		}, ErrDamaged, `"other"`},
		"a missing base": {func(t *testing.T, path string) {
			disktest.UpdateBolt(t, path, putHeader(func(h *header) { h.base = chunkGroup{id: 1, chunks: 1} }))
		}, ErrDamaged, "base 1 has only 0 of 1 chunks"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, FileName)
			c.make(t, path)
			before, _ := os.ReadFile(path)
			stat, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			st, err := Open(dir, still())
			if err == nil {
				_, err = st.Load(newKeyspace(t))
				st.Close()
			}
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), c.say) {
				t.Fatalf("got %v, want %v with %q", err, c.want, c.say)
			}
			for what, err := range map[string]error{
				"backup":  second(Backup(dir, filepath.Join(t.TempDir(), "b"))),
				"inspect": Inspect(path, &bytes.Buffer{}, InspectOptions{}),
			} {
				if !errors.Is(err, c.want) && name != "folder" {
					t.Errorf("%s: %v", what, err)
				}
				if err == nil {
					t.Errorf("%s of it succeeds", what)
				}
			}
			after, _ := os.ReadFile(path)
			now, err := os.Stat(path)
			if err != nil || !bytes.Equal(before, after) || !now.ModTime().Equal(stat.ModTime()) {
				t.Fatalf("the file was touched: %v", err)
			}
		})
	}
}

// TestAChunkThatIsNotTheLastOneWrittenIsRefused puts a chunk of another time
// in the place of one: its own checksum and place are right.
func TestAChunkThatIsNotTheLastOneWrittenIsRefused(t *testing.T) {
	dir, _ := sample(t)
	path := filepath.Join(dir, FileName)
	disktest.UpdateBolt(t, path, func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte(headerBucket))
		h, err := parseHeader(b.Get([]byte(headerKey)))
		if err != nil {
			return err
		}
		place := chunkPosition{deltaChunk, h.currentDelta().id, 0}
		old := bytes.Clone(tx.Bucket([]byte(place.bucket())).Get(boltdb.Key(0)))
		writeChunkHeader(old, place, 1<<40, 1)
		h.tx = uint64(tx.ID())
		return errors.Join(tx.Bucket([]byte(place.bucket())).Put(boltdb.Key(0), old), b.Put([]byte(headerKey), h.append(nil)))
	})
	if _, err := loads(t, path); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "do not match the checksum") {
		t.Fatalf("a chunk of another time: %v", err)
	}
}

func second[T any](_ T, err error) error { return err }

// TestValuesOfANewerFormatAreRefused fails when a program takes values that a newer one has
// written for damage.
func TestValuesOfANewerFormatAreRefused(t *testing.T) {
	dir := t.TempDir()
	f, k := start(t, dir, still())
	k.level = engine.FormatLevel + 1
	k.set("key", 1)
	if err := f.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, err := loads(t, filepath.Join(dir, FileName))
	if want := fmt.Sprint("values of format level ", k.level); !errors.Is(err, ErrFormat) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want one that says %s", err, want)
	}
}

// TestAdviceFitsWhoAsked fails when who starts a server and who looks at a
// file read the advice meant for the other.
func TestAdviceFitsWhoAsked(t *testing.T) {
	free := t.TempDir()
	used := t.TempDir()
	f, ks := begin(t, used, still())
	decide(t, ks, 9, 3)
	defer f.Close(t.Context())
	other := filepath.Join(t.TempDir(), FileName)
	if err := os.WriteFile(other, []byte("# A readme\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	look := func(path string) error { return Inspect(path, io.Discard, InspectOptions{}) }
	copied := func(path string) error { return second(Backup(path, filepath.Join(t.TempDir(), "b"))) }
	opened := func(path string) error { return second(Open(path, still())) }
	const server, readable = "choose another directory with --dir", "specify a data directory, its state.db"
	for _, c := range []struct {
		name string
		err  error
		kind error
		want string
	}{
		{"start in a folder in use", opened(used), ErrLocked, server},
		{"backup of a folder in use", copied(used), ErrLocked, "stop it first"},
		{"inspect a folder in use", look(used), ErrLocked, "stop it first"},
		{"start with another file", opened(filepath.Dir(other)), ErrForeign, server},
		{"backup of another file", copied(other), ErrForeign, readable},
		{"inspect another file", look(other), ErrForeign, readable},
		{"inspect nothing", look(filepath.Join(free, "none")), fs.ErrNotExist, "there is no file or directory " + filepath.Join(free, "none")},
		{"inspect an empty folder", look(free), fs.ErrNotExist, free + " holds no state.db"},
		{"backup of an empty folder", copied(free), fs.ErrNotExist, free + " holds no state.db"},
	} {
		if !errors.Is(c.err, c.kind) || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("%s: %v; want %q", c.name, c.err, c.want)
			continue
		}
		if c.want != server && strings.Contains(c.err.Error(), "another directory") {
			t.Errorf("%s: %v; that is advice for who starts a server", c.name, c.err)
		}
	}
}
