//go:build unix

// Package packaging tests the files in cmd/stint/package, which packages and
// containers are made of. It gives them to the real binary, so that they cannot
// come to differ from what the server knows.
package packaging

import (
	"os"
	"path/filepath"
	"testing"
)

// root is the repository, seen from this package's tests.
const root = "../../../.."

// read returns a file of the repository.
func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
