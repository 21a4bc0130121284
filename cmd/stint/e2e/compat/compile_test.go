//go:build compat && unix

package compat

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// goPrograms are directories of testdata. Each is built with the Go client of the newest release.
var goPrograms = []string{"borrower", "plans", "prepaid", "rates", "holder"}

// releaseFlags leave out inlining and debug information, so a release's own packages compile in two thirds of the time.
// Its dependencies keep the flags of GOFLAGS, and so share Go's cache with the working tree.
const releaseFlags = "-pgo=off -buildvcs=false '-gcflags=" + module + "/...=-l -dwarf=false'"

// cacheDir returns the directory of the releases' programs and the packages' dependencies. It is outside the
// repository, because a release never changes and CI runs in a fresh clone.
func cacheDir() (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(base, "stint", "compat")
	return dir, os.MkdirAll(dir, 0o755)
}

// buildReleases locks the cache against runs in other clones, and builds the releases that it lacks.
func buildReleases() error {
	cache, err := cacheDir()
	if err != nil {
		return err
	}
	lock, err := os.Create(filepath.Join(cache, "lock"))
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	for _, release := range builtReleases() {
		if err := release.fromHistory(cache); err != nil {
			return err
		}
	}
	return nil
}

// fromHistory builds a release into the cache, unless an earlier run has.
func (b *build) fromHistory(cache string) error {
	commit, err := tool(root, nil, "git", "rev-parse", "--verify", b.commit+"^{commit}")
	if err != nil {
		return fmt.Errorf("release %s is not in the git history. make compat needs a full clone; in a shallow one, run git fetch --unshallow\n%w", b.name, err)
	}
	programs, err := b.readGoPrograms()
	if err != nil {
		return err
	}
	inputs := fmt.Append(nil, b.commit, b == newest, runtime.GOARCH, releaseFlags, apidiff, programs)
	b.dir = filepath.Join(cache, fmt.Sprintf("%.12s-%s-%.4x", commit, runtime.Version(), sha256.Sum256(inputs)))
	if _, err := os.Stat(b.dir); err == nil {
		return nil
	}
	// The directory is fixed, so that the next build removes what an interrupted one has left.
	source := filepath.Join(cache, "source")
	if err := os.RemoveAll(source); err != nil {
		return err
	}
	if err := os.Mkdir(source, 0o755); err != nil {
		return err
	}
	defer os.RemoveAll(source)
	if err := extract(b.commit, source); err != nil {
		return err
	}
	// The directory gets its name last, so an interrupted build does not count as cached.
	if err := b.compile(source, b.dir+".tmp", programs); err != nil {
		return err
	}
	return os.Rename(b.dir+".tmp", b.dir)
}

// readGoPrograms returns the sources of the goPrograms that a release builds, by name.
func (b *build) readGoPrograms() (map[string][]byte, error) {
	if b != newest {
		return nil, nil
	}
	sources := map[string][]byte{}
	for _, name := range goPrograms {
		text, err := os.ReadFile(filepath.Join("testdata", name, "main.go"))
		if err != nil {
			return nil, err
		}
		sources[name] = text
	}
	return sources, nil
}

// extract writes a commit, or a directory of one such as v0.5.0:client, into dir.
func extract(tree, dir string) error {
	archive := filepath.Join(dir, "source.tar")
	if _, err := tool(root, nil, "git", "archive", "-o", archive, tree); err != nil {
		return err
	}
	_, err := tool(dir, nil, "tar", "-xf", archive)
	return err
}

// compile builds the programs of a release, and exports its API if it is the newest.
func (b *build) compile(source, to string, programs map[string][]byte) error {
	// GOGC saves most of the compiler's garbage collection.
	env := []string{"GOGC=400", "GOFLAGS=" + os.Getenv("GOFLAGS") + " " + releaseFlags}
	args := []string{"build", "-ldflags=-s -X main.version=" + b.commit, "-o", to + "/", "./cmd/stint"}
	for name, text := range programs {
		pkg := "./cmd/stint/internal/" + name // apidiff ignores internal packages
		if err := os.Mkdir(filepath.Join(source, pkg), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(source, pkg, "main.go"), text, 0o644); err != nil {
			return err
		}
		args = append(args, pkg)
	}
	if _, err := tool(source, env, "go", args...); err != nil || b != newest {
		return err
	}
	return exportAPI(source, filepath.Join(to, "api"), env)
}
