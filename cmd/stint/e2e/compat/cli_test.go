//go:build compat && unix

package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// subcommands returns those that the help lists.
func (b *build) subcommands(t *testing.T) []string {
	_, list, _ := strings.Cut(b.run(t, "--help"), "Commands:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	return matches(`(?m)^  (\w+)`, list)
}

// accepted returns the flags that the parser of a subcommand knows. --help keeps it from running.
func (b *build) accepted(subcommand string, flags []string) []string {
	return slices.DeleteFunc(slices.Clone(flags), func(flag string) bool {
		_, err := b.try(subcommand, flag+"=1", "--help")
		return err != nil && strings.Contains(err.Error(), "unknown ")
	})
}

// TestCLI tries the subcommands and flags that a release's help mentions, aliases included.
func TestCLI(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *build) {
		if len(current.accepted("serve", []string{"--no-such-flag"})) > 0 {
			t.Fatal("an unknown flag is not detected")
		}
		noneLost(t, "subcommands", old.subcommands(t), current.subcommands(t))
		for _, sub := range old.subcommands(t) {
			mentioned := without(matches(`(--[a-z][a-z-]+)`, old.run(t, "help", sub)+" --help"), nil)
			flags := old.accepted(sub, mentioned)
			noneLost(t, "flags of "+sub, flags, current.accepted(sub, flags))
		}
	})
}

// TestConfigKeys puts each server flag of a release into a file, before an unknown key. The error must be
// about that one.
func TestConfigKeys(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *build) {
		path := filepath.Join(t.TempDir(), "stint.yaml")
		accepted := func(b *build, keys []string) []string {
			return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
				must(t, os.WriteFile(path, []byte(key+": 1\nno-such-key: 1\n"), 0o600))
				_, err := b.try("--config", path, "--addr", "127.0.0.1:0")
				return err == nil || !strings.Contains(err.Error(), "no-such-key") || strings.Contains(err.Error(), "line 1")
			})
		}
		keys := accepted(old, matches(`(?m)^  --([a-z-]+)`, old.run(t, "help", "serve")))
		noneLost(t, "config keys", keys, accepted(current, keys))
	})
}
