//go:build compat && unix

package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// subcommands returns those that the help lists: up to 0.5 in one paragraph, and since then in groups.
func (b *build) subcommands(t *testing.T) []string {
	help := b.run(t, "--help")
	list, _, _ := strings.Cut(help, "\nExamples:\n")
	if _, ungrouped, ok := strings.Cut(help, "Commands:\n"); ok {
		list, _, _ = strings.Cut(ungrouped, "\n\n")
	}
	return matches(`(?m)^  (\w+)`, list)
}

// accepts reports whether the parser of a subcommand knows all flags. It stops at the first unknown one, so its error
// must be about one more at the end. --help keeps the subcommand from running.
func (b *build) accepts(t *testing.T, subcommand string, flags ...string) bool {
	args := []string{subcommand}
	for _, flag := range flags {
		args = append(args, flag+"=1")
	}
	_, _, log := harness.Run(t, b.command(append(args, "--last-flag", "--help")...))
	if strings.Contains(log, "--last-flag") {
		return true
	}
	if len(flags) > 1 {
		return false
	}
	// The error may be about the flag's value, or may hide --last-flag because it follows a password.
	_, _, log = harness.Run(t, b.command(append(args, "--help")...))
	return !strings.Contains(log, "unknown")
}

// acceptsAll reports whether a build accepts all of some names.
type acceptsAll func(b *build, names ...string) bool

// findRejected returns the names that the current build rejects. It bisects, because each try costs a process.
func findRejected(names []string, accepts acceptsAll) []string {
	if len(names) == 0 || accepts(current, names...) {
		return nil
	}
	if len(names) == 1 {
		return names
	}
	half := len(names) / 2
	return slices.Concat(findRejected(names[:half], accepts), findRejected(names[half:], accepts))
}

// noneRejected fails for each name that the newest release mentions and accepts, and the current build rejects.
func noneRejected(t *testing.T, what string, mentioned []string, accepts acceptsAll) {
	t.Helper()
	mentioned = without(mentioned, nil)
	rejected := findRejected(mentioned, accepts)
	if len(rejected) == len(mentioned) {
		t.Errorf("found no %s", what)
	}
	lost := slices.DeleteFunc(rejected, func(name string) bool { return !accepts(newest, name) })
	if len(lost) > 0 {
		t.Errorf("lost %s: %s", what, strings.Join(lost, ", "))
	}
}

// TestCLI tries the subcommands and flags that the help of the newest release mentions, aliases included.
func TestCLI(t *testing.T) {
	t.Parallel()
	if current.accepts(t, "serve", "--no-such-flag") || current.accepts(t, "serve", "--addr", "--no-such-flag", "--dir") {
		t.Fatal("an unknown flag is not detected")
	}
	if current.accepts(t, "version", "--requirepass") {
		t.Fatal("an unknown password flag is not detected")
	}
	subcommands := newest.subcommands(t)
	noneLost(t, "subcommands", subcommands, current.subcommands(t))
	for _, sub := range subcommands {
		mentioned := matches(`(--[a-z][a-z-]+)`, newest.helpOf(t, sub)+" --help")
		noneRejected(t, "flags of "+sub, mentioned, func(b *build, flags ...string) bool { return b.accepts(t, sub, flags...) })
	}
}

// TestConfigKeys puts the server flags of the newest release into a file, before an unknown key. The error must be
// about that one.
func TestConfigKeys(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "stint.yaml")
	mentioned := matches(`(?m)^  --([a-z-]+)`, newest.helpOf(t, "serve"))
	accepts := func(b *build, keys ...string) bool {
		must(t, os.WriteFile(path, []byte(strings.Join(keys, ": 1\n")+": 1\nno-such-key: 1\n"), 0o600))
		_, err := b.try(t, "--config", path, "--addr", "127.0.0.1:0", "--dir", t.TempDir())
		if err == nil || !strings.Contains(err.Error(), "no-such-key") {
			return false
		}
		lastLine := strconv.Itoa(len(keys) + 1)
		return len(without(matches(`line (\d+)`, err.Error()), []string{lastLine})) == 0
	}
	if accepts(current, "addr", "other-key", "dir") {
		t.Fatal("an unknown key is not detected")
	}
	noneRejected(t, "config keys", mentioned, accepts)
}
