//go:build compat && unix

// Package compat checks the working tree against the releases, which it builds from git history: make compat.
// docs/reference/compatibility.md states what is promised.
//
// A new release gets a line in releases, with its format level. State that must survive every kind of upgrade goes into
// stateCases, and a request to a mixed cluster into pipelines, checkPipelines or frontEnds.
//
// With -short, a costly test runs with one release at most: see eachReleaseCostly.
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
	"github.com/stint-dev/stint/engine/policy"
)

// releases has one line for each release, oldest first.
var releases = []*build{
	{name: "2191c07", level: 1, fullStop: true},
	{name: "f81e6cd", level: 3},
	{name: "4ffeba1", level: 8},
	{name: "b62fc2e", level: 10},
	{name: "7dd59a9", level: 12},
	{name: "6cda8a6", level: 14},
	{name: "bf4c741", level: 15},
	{name: "4b2967a", level: 15},
}

// newest has every name of the releases before it, because it passed these tests. So names are compared with it alone.
var newest = releases[len(releases)-1]

// current is the working tree.
var current = &build{name: "current", level: engine.FormatLevel}

// newestOfLowerLevel is the newest release from which an upgrade raises the format level.
var newestOfLowerLevel = releases[len(releasesThat(below(current.level)))-1]

// Format levels from which on a build has a feature.
const (
	patchesLevel = 5
	billingLevel = 6
	usersLevel   = 6
	loansLevel   = policy.LoansLevel
	shardsLevel  = 8

	computedRatesLevel = 15
	secretsLevel       = 16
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

// since selects a release and the later ones. It is for the features of a release that has not raised the format level.
func since(name string) func(*build) bool {
	first := slices.IndexFunc(releases, func(b *build) bool { return b.name == name })
	return func(old *build) bool { return slices.Contains(releases[first:], old) }
}

// These select the releases that have Reservation.Hold in Go, the middleware option refund in Python and Node, and
// whole numbers with an exponent.
var hasHold, hasRefunds, hasExponents = since("4b2967a"), since("4b2967a"), since("4b2967a")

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
	return b.readsCurrent() || (b == newestOfLowerLevel && mode == "single")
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
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := errors.Join(deselectOlderTests(), buildReleases()); err != nil {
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
