package rules

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// TestOnlyANewAmbiguousRuleIsRejected reloads a file that no revision manages.
func TestOnlyANewAmbiguousRuleIsRejected(t *testing.T) {
	const old = "rules:\n- {name: a, limit: 20 1.000/h}\n"
	path := filepath.Join(t.TempDir(), string(revision.Rules))
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(old)
	live, err := OpenRequests(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ks, _ := engine.New(engine.Options{Shards: 1})
	envoy, _ := OpenEnvoy("", live.log)
	(&Catalog{Requests: live, Envoy: envoy}).Follow(revision.NewView(ks))
	for _, c := range []struct{ added, want string }{
		{"", ""},
		{"- {name: b, limit: 5 0.125/s}\n", ""},
		{"- {name: b, limit: 5 2.500/d}\n", ":3:20: ambiguous rate '2.500/d': write 2500/d or 2.5/d"},
		{"- {name: b, limit: 5 1.000/h}\n", ":3:20: ambiguous rate '1.000/h': write 1000/h or 1/h"},
	} {
		write(old + c.added)
		got := ""
		if err := live.Load(watch.Attempt{}); err != nil {
			got = strings.TrimPrefix(err.Error(), path)
		}
		if got != c.want {
			t.Errorf("with %q: %q, want %q", c.added, got, c.want)
		}
	}
}
