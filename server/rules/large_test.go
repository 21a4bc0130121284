package rules

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// largeFile writes a file with a head and n items, in which # is the item's number and forms take turns.
func largeFile(t testing.TB, head string, n int, forms ...string) string {
	text := []byte(head)
	for i := range n {
		text = append(text, strings.ReplaceAll(forms[i%len(forms)], "#", fmt.Sprint(i+1))...)
	}
	path := filepath.Join(t.TempDir(), "large.yaml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func largePolicies(t testing.TB, n int) string {
	return largeFile(t, "policies:\n", n,
		"  tenant-#:\n    token-bucket: {capacity: #, rate: 100/m}\n    jitter: 10\n",
		"  tenant-#:\n    calendar-window: {limit: #, period: month}\n    tz: Europe/Berlin\n")
}

func largeRequests(t testing.TB, n int) string {
	const rule = "- name: route-#\n  match: {host: api.example.com, method: [GET, POST], path: '/v1/service#/{id}/*'}\n  limit: sliding-window # 1m\n"
	return largeFile(t, "rules:\n", n, rule, rule+"  key: header:X-Api-Key\n", rule+"  key: param:id\n",
		rule+"  except: [{method: OPTIONS}, {path: '/v1/service#/{id}/health'}]\n")
}

func largeEnvoy(t testing.TB, n int) string {
	const below = "  descriptors:\n  - key: user\n    rate_limit: {unit: minute, requests_per_unit: #}\n"
	return largeFile(t, "domain: shop\ndescriptors:\n", n, "- key: tenant\n  value: t#\n"+below, "- key: path\n  value: /v1/s#/*\n"+below)
}

// updater is the store of a single node, as far as Sync needs it.
type updater struct {
	store.Store
	ks *engine.Keyspace
}

func (u updater) Update(_ context.Context, f func(*engine.Tx)) error {
	tx := u.ks.Begin(1)
	defer tx.End()
	f(tx)
	return nil
}

// largeNode returns a keyspace with policies, and a function that syncs it with rules that have inline limits.
func largeNode(t testing.TB, policies, requests int) (begin, sync func()) {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	log := slog.New(slog.DiscardHandler)
	file, err := ReadPolicies(largePolicies(t, policies))
	check(err)
	live, err := OpenRequests(largeRequests(t, requests), log)
	check(err)
	var to updater
	c := &Catalog{Requests: live}
	begin = func() {
		to.ks, err = engine.New(engine.Options{Shards: 4})
		check(err)
		_, err = to.ks.Begin(1).ApplyPolicies(file.All, engine.PolicyFile{Hash: file.Hash})
		check(err)
	}
	return begin, func() { check(c.Sync(context.Background(), to, to.ks, log)) }
}

// BenchmarkStart has the steps of a start with 9,990 policies, 1,000 rules and 10,000 limits of Envoy, and the Sync of
// each second after it.
func BenchmarkStart(b *testing.B) {
	policies, requests, envoy := largePolicies(b, 9990), largeRequests(b, 1000), largeEnvoy(b, 10_000)
	begin, sync := largeNode(b, 9990, 1000)
	for _, step := range []struct {
		name string
		run  func() error
	}{
		{"policies", func() error { _, err := ReadPolicies(policies); return err }},
		{"rules", func() error { _, err := readOptionFile(revision.Rules, requests, watch.Attempt{}); return err }},
		{"envoy", func() error { _, err := readOptionFile(revision.EnvoyRules, envoy, watch.Attempt{}); return err }},
		{"store", func() error { begin(); sync(); return nil }},
		{"idle", func() error { sync(); return nil }},
	} {
		b.Run(step.name, func(b *testing.B) {
			b.ReportAllocs()
			if step.name == "idle" {
				begin()
				sync()
			}
			for b.Loop() {
				if err := step.run(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestSyncEditsPoliciesOnce counts memory, which does not depend on the machine's load: each edit copies all policies.
func TestSyncEditsPoliciesOnce(t *testing.T) {
	begin, sync := largeNode(t, 1000, 200)
	begin()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	sync()
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 3<<20 {
		t.Errorf("storing 200 rules beside 1,000 policies allocates %d bytes", n)
	}
}
