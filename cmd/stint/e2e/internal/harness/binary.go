//go:build unix

package harness

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// Race reports whether Binary has the race detector in it, which STINT_TEST_RACE asks for.
func Race() bool { return os.Getenv("STINT_TEST_RACE") != "" }

// builds maps the name of a binary to the func() (string, error) that builds it once in this process.
var builds sync.Map

// Binary returns the path of the server, built from this checkout with the given build tags.
// Without tags, STINT_TEST_PROGRAM may name another program instead.
//
// All test processes share the binary, in bin/test. Go links it again only if a source has changed.
func Binary(t testing.TB, tags ...string) string {
	t.Helper()
	if path := os.Getenv("STINT_TEST_PROGRAM"); path != "" && len(tags) == 0 {
		return path
	}
	tags = slices.Sorted(slices.Values(tags))
	name := strings.Join(append([]string{"stint"}, tags...), "-")
	// With its profile, every package would be compiled a second time. A VCS stamp would
	// force a link after every commit, and debug information makes a link slow.
	flags := []string{"-pgo=off", "-buildvcs=false", "-ldflags=-w", "-tags=" + strings.Join(tags, ",")}
	if Race() {
		name, flags = name+"-race", append(flags, "-race")
	}
	once, _ := builds.LoadOrStore(name, sync.OnceValues(func() (string, error) { return build(name, flags) }))
	path, err := once.(func() (string, error))()
	if err != nil {
		t.Fatalf("cannot build the server: %v", err)
	}
	return path
}

func build(name string, flags []string) (string, error) {
	if err := watchSources(); err != nil {
		return "", err
	}
	path := filepath.Join(root, "bin", "test", name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDONLY|os.O_CREATE, 0o644)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}

	output, link := path+".out", path+".link"
	cmd := exec.Command("go", slices.Concat([]string{"build", "-o", output}, flags, []string{"./cmd/stint"})...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	// Go unlinks its output before it writes a new one. Tests run a second name of that file,
	// replaced atomically, so that they never find a missing or half-written binary.
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if err := os.Link(output, link); err != nil {
		return "", err
	}
	return path, os.Rename(link, path)
}

// watchSources looks at every source file, because go test shows a cached result
// unless a file has changed that the test process itself has looked at.
func watchSources() error {
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // a temporary file of another test
			return nil
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == ".git" || path == filepath.Join(root, "bin")):
			return filepath.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		_, err = os.Stat(path)
		return err
	})
}

// root is the directory of go.mod. It is found before any test can change the working directory.
var root = func() string {
	start, _ := os.Getwd()
	for dir := start; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	return start
}()
