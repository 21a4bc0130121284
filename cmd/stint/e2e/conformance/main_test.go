//go:build unix

// Package conformance checks that all front ends of the real binary enforce a limit alike, on a single node and
// through a follower. Start with table_test.go. STINT_TEST_PROGRAM names another binary to test.
package conformance

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var buildDir string

func TestMain(m *testing.M) {
	var err error
	if buildDir, err = os.MkdirTemp("", "stint-conformance-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(buildDir)
	m.Run()
}

var program = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("STINT_TEST_PROGRAM"); path != "" {
		return path, nil
	}
	path := filepath.Join(buildDir, "stint")
	if out, err := exec.Command("go", "build", "-pgo=off", "-o", path, "../..").CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	// The test cache depends only on files that the test itself has looked at.
	return path, filepath.WalkDir("../../../..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return filepath.SkipDir
		}
		if err == nil && strings.HasSuffix(path, ".go") {
			_, err = os.Stat(path)
		}
		return err
	})
})

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
