//go:build compat && unix

// Package compat checks the working tree against the releases, which it builds from git history: make compat.
// docs/reference/compatibility.md states what is promised.
//
// A new release gets a line in releases, with its format level. State that must survive every kind of upgrade goes into
// stateCases, and a request to a mixed cluster into pipelines, checkPipelines or frontEnds.
package compat

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// releases has one line for each release, oldest first.
var releases = []*build{
	{name: "2191c07", level: 1, fullStop: true},
	{name: "f81e6cd", level: 3},
	{name: "4ffeba1", level: 8},
	{name: "b62fc2e", level: 10},
}

// newest has every name of the releases before it, because it passed these tests. So names are compared with it alone.
var newest = releases[len(releases)-1]

// current is the working tree.
var current = &build{name: "current", level: engine.FormatLevel}

// Format levels from which on a build has a feature.
const (
	patchesLevel = 5
	billingLevel = 6
	usersLevel   = 6
	loansLevel   = policy.LoansLevel
	shardsLevel  = 8
	// Overrides are no format level, but were released together with this one.
	overridesLevel = 3
	// The WAL and the journal are no format levels, but were released together with this one.
	walLevel, journalLevel = 8, 8
	// Nor are CHECK and the Python and Node packages, which were released with receipts.
	checkLevel, packagesLevel = policy.ReceiptsLevel, policy.ReceiptsLevel
)

// build is one version of stint.
type build struct {
	name     string // of a release: its commit or tag
	level    int    // its highest format level
	fullStop bool   // its nodes are refused at the handshake, so its clusters cannot roll

	dir  string   // of a release: holds its programs and its exported API
	help sync.Map // the help of a subcommand, by its name
}

// Filters for eachRelease.
func every(*build) bool     { return true }
func rolls(old *build) bool { return !old.fullStop }

func from(level int) func(*build) bool  { return func(old *build) bool { return old.level >= level } }
func below(level int) func(*build) bool { return func(old *build) bool { return old.level < level } }

// mixesBelow selects the releases that can be in a mixed cluster, and lack a feature.
func mixesBelow(level int) func(*build) bool {
	return func(old *build) bool { return rolls(old) && old.level < level }
}

// readsCurrent reports whether a release opens all that the working tree writes, so that a rollback is always possible.
func (b *build) readsCurrent() bool { return b.level == current.level }

// rollsBack reports whether a release opens what the working tree has left in a mode after an orderly stop, if that
// has used only the release's features. A Raft group and a journal have the newest level, and a state file the one
// that its data needs.
func (b *build) rollsBack(mode string) bool {
	return b.readsCurrent() || (b == newest && mode == "single")
}

func releasesThat(selects func(*build) bool) []*build {
	return slices.DeleteFunc(slices.Clone(releases), func(old *build) bool { return !selects(old) })
}

// eachRelease runs f as a parallel subtest for each release that a filter selects.
func eachRelease(t *testing.T, selects func(*build) bool, f func(t *testing.T, old *build)) {
	t.Parallel()
	selected := releasesThat(selects)
	if len(selected) == 0 {
		t.Fatal("no release is selected")
	}
	for _, old := range selected {
		parallel(t, old.name, func(t *testing.T) { f(t, old) })
	}
}

func parallel(t *testing.T, name string, f func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		f(t)
	})
}

const (
	module = "github.com/stint-dev/stint"
	// root is the repository's directory.
	root = "../../../.."
	// borrowerSource is built with the Go client of each release that has loans.
	borrowerSource = "testdata/borrower/main.go"
)

func TestMain(m *testing.M) {
	for _, r := range releases {
		if err := r.fromHistory(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	m.Run()
}

// fromHistory builds a release into bin/compat, unless an earlier run has.
func (b *build) fromHistory() error {
	commit, err := tool(root, nil, "git", "rev-parse", "--verify", b.name+"^{commit}")
	if err != nil {
		return fmt.Errorf("release %s is not in the git history. make compat needs a full clone; in a shallow one, run git fetch --unshallow\n%w", b.name, err)
	}
	borrower, err := os.ReadFile(borrowerSource)
	if err != nil {
		return err
	}
	name := commit[:12] + "-" + runtime.Version()
	if b.level >= loansLevel {
		name += fmt.Sprintf("-%.4x", sha256.Sum256(borrower))
	}
	b.dir, err = filepath.Abs(filepath.Join(root, "bin", "compat", name))
	if err != nil {
		return err
	}
	if _, err := os.Stat(b.dir); err == nil {
		return nil
	}
	source, err := os.MkdirTemp("", "stint-"+b.name)
	if err != nil {
		return err
	}
	defer os.RemoveAll(source)
	if err := extract(b.name, source); err != nil {
		return err
	}
	// The directory gets its name last, so an interrupted build does not count as cached.
	if err := b.compile(source, b.dir+".tmp", borrower); err != nil {
		return err
	}
	return os.Rename(b.dir+".tmp", b.dir)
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
func (b *build) compile(source, to string, borrower []byte) error {
	// Without inlining and debug information, a release's own packages compile in two thirds of the time. Its
	// dependencies keep their flags, and so come from Go's cache. GOGC saves most of the compiler's garbage collection.
	env := []string{"GOGC=400", "GOFLAGS=" + os.Getenv("GOFLAGS") + " -pgo=off -buildvcs=false '-gcflags=" + module + "/...=-l -dwarf=false'"}
	args := []string{"build", "-ldflags=-s -X main.version=" + b.name, "-o", to + "/", "./cmd/stint"}
	if b.level >= loansLevel {
		const pkg = "./cmd/stint/internal/borrower" // apidiff ignores internal packages
		dir := filepath.Join(source, pkg)
		if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "main.go"), borrower, 0o644)); err != nil {
			return err
		}
		args = append(args, pkg)
	}
	if _, err := tool(source, env, "go", args...); err != nil || b != newest {
		return err
	}
	return exportAPI(source, filepath.Join(to, "api"), env)
}

// tool runs a program in dir, with more environment variables, and returns its stdout. The error includes its stderr.
func tool(dir string, env []string, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(harness.Environ(), env...)
	out, err := cmd.Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}

// command is the build's binary with some arguments.
func (b *build) command(args ...string) harness.Command {
	if b == current {
		return harness.Command{Args: args}
	}
	return harness.Command{Program: filepath.Join(b.dir, "stint"), Args: args}
}

// try runs a CLI subcommand and returns its stdout. The error includes its stderr.
func (b *build) try(t *testing.T, args ...string) (string, error) {
	t.Helper()
	code, out, log := harness.Run(t, b.command(args...))
	if code != 0 {
		return out, fmt.Errorf("stint %s: exit code %d\n%s", strings.Join(args, " "), code, log)
	}
	return out, nil
}

// run runs a CLI subcommand that must succeed.
func (b *build) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := b.try(t, args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", b.name, err, out)
	}
	return out
}

func (b *build) helpOf(t *testing.T, subcommand string) string {
	text, ok := b.help.Load(subcommand)
	if !ok {
		text = b.run(t, "help", subcommand)
		b.help.Store(subcommand, text)
	}
	return text.(string)
}

// hasFlag reports whether the server has a flag.
func (b *build) hasFlag(t *testing.T, flag string) bool {
	return strings.Contains(b.helpOf(t, "serve"), "\n  "+flag+" ")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
