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

// accepts reports whether the parser of a subcommand knows a flag. --help keeps it from running.
func (b *build) accepts(t *testing.T, subcommand, flag string) bool {
	_, err := b.try(t, subcommand, flag+"=1", "--help")
	return err == nil || !strings.Contains(err.Error(), "unknown ")
}

// noneRejected fails for each name that a release mentions and accepts, and the current build rejects. The help of
// the newest release may hide an old alias, so all are read. Each name costs a process, so it is tried once.
func noneRejected(t *testing.T, what string, mentioned func(old *build) []string, accepts func(b *build, name string) bool) {
	t.Helper()
	accepted, some := map[string]bool{}, false
	for _, old := range releases {
		var lost []string
		for _, name := range without(mentioned(old), nil) {
			if _, tried := accepted[name]; !tried {
				accepted[name] = accepts(current, name)
			}
			some = some || accepted[name]
			if !accepted[name] && accepts(old, name) {
				lost = append(lost, name)
			}
		}
		if len(lost) > 0 {
			t.Errorf("%s: lost %s: %s", old.name, what, strings.Join(lost, ", "))
		}
	}
	if !some {
		t.Errorf("found no %s", what)
	}
}

// TestCLI tries the subcommands and flags that the help of a release mentions, aliases included.
func TestCLI(t *testing.T) {
	t.Parallel()
	if current.accepts(t, "serve", "--no-such-flag") {
		t.Fatal("an unknown flag is not detected")
	}
	subcommands, all := map[*build][]string{}, []string(nil)
	for _, old := range releases {
		subcommands[old] = old.subcommands(t)
		all = append(all, subcommands[old]...)
	}
	noneLost(t, "subcommands", all, current.subcommands(t))
	for _, sub := range without(all, nil) {
		mentioned := func(old *build) []string {
			if !slices.Contains(subcommands[old], sub) {
				return nil
			}
			return matches(`(--[a-z][a-z-]+)`, old.helpOf(t, sub)+" --help")
		}
		noneRejected(t, "flags of "+sub, mentioned, func(b *build, flag string) bool { return b.accepts(t, sub, flag) })
	}
}

// TestConfigKeys puts each server flag of a release into a file, before an unknown key. The error must be
// about that one.
func TestConfigKeys(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "stint.yaml")
	mentioned := func(old *build) []string { return matches(`(?m)^  --([a-z-]+)`, old.helpOf(t, "serve")) }
	noneRejected(t, "config keys", mentioned, func(b *build, key string) bool {
		must(t, os.WriteFile(path, []byte(key+": 1\nno-such-key: 1\n"), 0o600))
		_, err := b.try(t, "--config", path, "--addr", "127.0.0.1:0", "--dir", t.TempDir())
		return err != nil && strings.Contains(err.Error(), "no-such-key") && !strings.Contains(err.Error(), "line 1")
	})
}
