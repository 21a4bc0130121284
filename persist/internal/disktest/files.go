package disktest

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// T is a testing.T or a rapid.T.
type T interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

// RandomBytes returns size pseudo-random bytes, determined by seed.
func RandomBytes(seed uint64, size int) []byte {
	var key [32]byte
	codec.Order.PutUint64(key[:], seed)
	b := make([]byte, size)
	_, _ = rand.NewChaCha8(key).Read(b) // never fails
	return b
}

// ListDir returns the sorted names in dir.
func ListDir(t T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// FileSize returns the size of a file in bytes.
func FileSize(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	Must(t, err)
	return info.Size()
}

// Must fails the test if err is not nil. It is meant for setup steps.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// CopyFile copies a file, which may be in use, to a temporary directory and returns the new path.
func CopyFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	Must(t, err)
	other := filepath.Join(t.TempDir(), filepath.Base(path))
	Must(t, os.WriteFile(other, b, 0o600))
	return other
}

// UpdateBolt runs one transaction on a bbolt file, which it creates if necessary.
func UpdateBolt(t *testing.T, path string, f func(tx *bolt.Tx) error) {
	t.Helper()
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.Update(f), db.Close()); err != nil {
		t.Fatal(err)
	}
}

// IsRejection reports whether err is a one-line ErrDamaged, ErrForeign or ErrFormat that mentions path.
func IsRejection(err error, path string) bool {
	return (errors.Is(err, fileerr.ErrDamaged) || errors.Is(err, fileerr.ErrForeign) || errors.Is(err, fileerr.ErrFormat)) &&
		strings.Contains(err.Error(), path) && !strings.Contains(err.Error(), "\n")
}

// ErrDisk is the error of an injected disk failure.
var ErrDisk = errors.New("no space left on device")
