package testnet

import (
	"os"
	"path/filepath"
	"testing"
)

// maxSocketPath is the longest path of a Unix socket on macOS, in bytes. Linux allows 107.
const maxSocketPath = 103

// SocketPath returns an unused path for a Unix socket, and removes the socket when the test ends.
//
// A path in t.TempDir has the test's name in it, and is too long on macOS, where TMPDIR alone takes 49 bytes.
// A path that macOS would reject ends the test on every system.
func SocketPath(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "stint-")
	if err != nil {
		t.Fatal(err)
	}
	removeAtEnd(t, dir)
	path := filepath.Join(dir, "s")
	if len(path) > maxSocketPath {
		t.Fatalf("the socket path %s has %d bytes, and macOS allows %d: set TMPDIR to a shorter path", path, len(path), maxSocketPath)
	}
	return path
}
