//go:build compat && unix

// Package compat checks the working tree against the releases, which it builds from git history: make compat.
// docs/compatibility.md states what is promised.
package compat

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// releases has one line for each release.
var releases = []*build{
	{name: "2191c07", fullStop: true},
	{name: "f81e6cd"},
}

// current is the working tree.
var current = &build{name: "current"}

// build is one version of stint.
type build struct {
	name     string // of a release: its commit or tag
	fullStop bool   // its nodes are refused at the handshake, so its clusters cannot roll

	dir string // holds the binary and the exported API
}

func (b *build) binary() string { return filepath.Join(b.dir, "stint") }
func (b *build) api() string    { return filepath.Join(b.dir, "api") }

const (
	module  = "github.com/stint-dev/stint"
	apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"
)

// root is the repository's directory.
var root string

func TestMain(m *testing.M) {
	scratch, err := os.MkdirTemp("", "stint-compat")
	if err == nil {
		err = buildAll(scratch)
	}
	code := 1
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(scratch)
	os.Exit(code)
}

func buildAll(scratch string) (err error) {
	if root, err = filepath.Abs("../../../.."); err != nil {
		return err
	}
	for _, r := range releases {
		if err := r.fromHistory(); err != nil {
			return err
		}
	}
	current.dir = scratch
	return current.compile(root, current.binary())
}

// fromHistory builds a release into bin/compat, unless an earlier run has.
func (b *build) fromHistory() error {
	commit, err := tool(root, "git", "rev-parse", "--verify", b.name+"^{commit}")
	if err != nil {
		return fmt.Errorf("release %s is not in the git history. make compat needs a full clone; in a shallow one, run git fetch --unshallow\n%w", b.name, err)
	}
	b.dir = filepath.Join(root, "bin", "compat", commit[:12]+"-"+runtime.Version())
	if _, err := os.Stat(b.binary()); err == nil {
		return nil
	}
	source, err := os.MkdirTemp("", "stint-"+b.name)
	if err != nil {
		return err
	}
	defer os.RemoveAll(source)
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		return err
	}
	archive := filepath.Join(source, "source.tar")
	if _, err := tool(root, "git", "archive", "-o", archive, b.name); err != nil {
		return err
	}
	if _, err := tool(source, "tar", "-xf", archive); err != nil {
		return err
	}
	// The binary gets its name last, so an interrupted build does not count as cached.
	if err := b.compile(source, b.binary()+".tmp"); err != nil {
		return err
	}
	if err := b.exportAPI(source); err != nil {
		return err
	}
	return os.Rename(b.binary()+".tmp", b.binary())
}

func (b *build) compile(source, to string) error {
	_, err := tool(source, "go", "build", "-pgo=off", "-buildvcs=false", "-ldflags=-s -X main.version="+b.name, "-o", to, "./cmd/stint")
	return err
}

func (b *build) exportAPI(source string) error {
	_, err := tool(source, "go", "run", apidiff, "-m", "-w", b.api(), module)
	return err
}

// command prepares a process that inherits no settings of stint.
func command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "STINT_") && !strings.HasPrefix(kv, "NOTIFY_SOCKET=") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	return cmd
}

// tool runs a program in dir and returns its stdout. The error includes its stderr.
func tool(dir, program string, args ...string) (string, error) {
	cmd := command(program, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}

// try runs a CLI subcommand.
func (b *build) try(args ...string) (string, error) { return tool(current.dir, b.binary(), args...) }

// run runs a CLI subcommand that must succeed.
func (b *build) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := b.try(args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", b.name, err, out)
	}
	return out
}

// hasFlag reports whether the server has a flag.
func (b *build) hasFlag(t *testing.T, flag string) bool {
	return strings.Contains(b.run(t, "help", "serve"), "\n  "+flag+" ")
}

// eachRelease runs f as a parallel subtest for each release.
func eachRelease(t *testing.T, f func(t *testing.T, old *build)) {
	t.Parallel()
	for _, old := range releases {
		parallel(t, old.name, func(t *testing.T) { f(t, old) })
	}
}

func parallel(t *testing.T, name string, f func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		f(t)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
