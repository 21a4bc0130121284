//go:build compat && unix

// Package compat checks the working tree against the releases, which it builds from git history: make compat.
// docs/reference/compatibility.md states what is promised.
//
// Data is opened from every release. All else runs with the newest release alone: mixed clusters and shards, sidecars,
// clients, names and rollbacks.
//
// A new release gets a line in releases, with its format level. State that must survive every kind of upgrade goes into
// stateCases, and a request to a mixed cluster into pipelines, checkPipelines or frontEnds.
//
// With -short, only the newest release is built. The names of the tests that need an older one begin with TestOlder.
package compat

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/engine"
)

// releases has one line for each release, oldest first.
var releases = []*build{
	{name: "0.1", commit: "2191c07", level: 1},
	{name: "0.2", commit: "f81e6cd", level: 3},
	{name: "0.3", commit: "4ffeba1", level: 8},
	{name: "0.4", commit: "b62fc2e", level: 10},
	{name: "0.5", commit: "7dd59a9", level: 12},
	{name: "0.6", commit: "6cda8a6", level: 14},
	{name: "0.7", commit: "bf4c741", level: 15},
	{name: "0.8", commit: "4b2967a", level: 15},
	{name: "0.9", commit: "4627e1d", level: 16},
	{name: "0.10", commit: "f0b016e2", level: 17},
}

// newest is the release that the working tree must work with, and whose names it must keep.
var newest = releases[len(releases)-1]

// current is the working tree.
var current = &build{name: "current", level: engine.FormatLevel}

// Format levels from which on a build has a feature.
const (
	ruleCountersLevel  = 4
	patchesLevel       = 5
	billingLevel       = 6
	shardsLevel        = 8
	computedRatesLevel = 15
	secretsLevel       = 16
	// Overrides and the journal are no format levels, but were released together with these.
	overridesLevel = 3
	journalLevel   = 8
)

// build is one version of stint.
type build struct {
	name   string
	commit string // of a release; a tag will do
	level  int    // its highest format level

	dir  string   // of a release: holds its programs and its exported API
	help sync.Map // the help of a subcommand, by its name
}

// Filters for eachRelease.
func every(*build) bool { return true }

func from(level int) func(*build) bool    { return func(old *build) bool { return old.level >= level } }
func named(name string) func(*build) bool { return func(old *build) bool { return old.name == name } }

// tooOld selects the releases whose nodes the working tree rejects at the handshake.
func tooOld(old *build) bool { return old != newest }

// rollsBack reports whether a release opens what the working tree has left in a mode after an orderly stop, if that
// has used only the release's features. A Raft group has the highest level, and a state file the one that its data needs.
func (b *build) rollsBack(mode string) bool {
	return b == newest && (mode == "single" || b.level == current.level)
}

// builtReleases returns the releases that this run has.
func builtReleases() []*build {
	if testing.Short() {
		return []*build{newest}
	}
	return releases
}

// eachRelease runs f as a parallel subtest for each release that a filter selects.
func eachRelease(t *testing.T, selects func(*build) bool, f func(t *testing.T, old *build)) {
	t.Parallel()
	if !slices.ContainsFunc(releases, selects) {
		t.Fatal("no release is selected")
	}
	if !slices.ContainsFunc(builtReleases(), selects) {
		t.Skip("needs an older release, which -short does not build")
	}
	for _, old := range builtReleases() {
		if selects(old) {
			parallel(t, old.name, func(t *testing.T) { f(t, old) })
		}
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
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := buildReleases(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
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
