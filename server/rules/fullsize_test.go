//go:build integration && !race

package rules

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/watch"
)

func TestAFileOfTheMaximumSizeIsRead(t *testing.T) {
	const text = "policies: {}\n#"
	path := filepath.Join(t.TempDir(), "full")
	if err := os.WriteFile(path, []byte(text+strings.Repeat("x", maxBytes-len(text))), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadPolicies(path); err != nil {
		t.Errorf("4 MiB: %v", err)
	}
}

func TestNumberOfPolicies(t *testing.T) {
	var b strings.Builder
	b.WriteString("policies:\n")
	for i := range maxPolicies {
		fmt.Fprintf(&b, "  p%d: {token-bucket: {capacity: 1, rate: 1}}\n", i)
	}
	if f, err := ParsePolicies("f", []byte(b.String())); err != nil || len(f.All) != maxPolicies {
		t.Errorf("%d policies: %v", maxPolicies, err)
	}
	b.WriteString("  one-more: {token-bucket: {capacity: 1, rate: 1}}\n")
	if _, err := ParsePolicies("f", []byte(b.String())); err == nil || err.Error() != "f:10002:3: the file has 10001 policies: want at most 10000" {
		t.Errorf("one more: %v", err)
	}
}

func TestReloadOfAFileThatCannotFitKeepsTheRules(t *testing.T) {
	path := filepath.Join(t.TempDir(), "envoy.yaml")
	write := func(text []byte) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write([]byte("domain: old\ndescriptors: []\n"))
	live, err := OpenEnvoy(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	write(denseList.files(2 << 20)[0].Text)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(200 << 20))
	for _, trigger := range []watch.Trigger{watch.Signal, watch.Change} {
		err := live.Load(watch.Attempt{Trigger: trigger})
		if _, ok := errors.AsType[*memlimit.Error](err); !ok || !live.Rules().Has([]byte("old")) {
			t.Errorf("%s: %v", trigger, err)
		}
	}
}
