//go:build compat && slow && unix

package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSeededBreaks shows that the other tests fail when they should. Each break is compiled in through an
// overlay, so the working tree is not touched.
func TestSeededBreaks(t *testing.T) {
	for _, b := range []struct{ name, file, from, to, test, want string }{
		{"flag", "server/embedded/config.go", `name:"http-headers"`, `name:"headers"`, "CLI", "lost flags of serve: --http-headers"},
		{"config key", "server/embedded/config.go", `name:"http-headers"`, `name:"headers"`, "ConfigKeys", "lost config keys: http-headers"},
		{"forwarded reply", "cluster/forward_encoding.go", "DB: payload[0], Proto: payload[1]", "DB: payload[0], Proto: 2", "Upgrade/rolling", "wrong reply from n1 (0.10) in RESP3"},
		// Nodes of one build still understand each other, so no other test notices.
		{"forwarded reply header", "cluster/forward.go", "const replyHeaderSize = 5", "const replyHeaderSize = 6", "Upgrade/rolling", "n3 (current): EXISTS settled: redigo: unexpected response"},
		{"handshake", "cluster/internal/port/handshake_format.go", "minVersion = 12", "minVersion = 11", "OlderNodesAreRejected/0.9", "want CLUSTERDOWN"},
		{"confirmed erasure", "engine/store/stats_query.go", "c.ErasedTraces = true", "c.ErasedTraces = false", "Erase", "n2 (0.10) replies [] to ERASE TRACES"},
		{"old key name", "server/internal/dispatch/legacykey.go", "legacyStatus > currentStatus", "legacyStatus < currentStatus", "Data$/0.3/single", "200 for the blocked X-Real-Ip"},
		{"counter migration", "server/rules/migrate.go", "len(m.unmigrated) == 0", "len(m.unmigrated) >= 0", "OlderCountersMove", "the counter has moved"},
		{"stored value", "engine/limit/value_codec.go", "valueBanned = 0x08", "valueBanned = 0x20", "Data$/0.1$/single", "single (current) has exited"},
		{"metric", "server/internal/admin/clustermetrics.go", `"raft_format_level"`, `"raft_level"`, "Names/cluster", "lost metrics of n1: stint_raft_format_level"},
		{"route", "server/internal/httpapi/handler.go", `"/check403"`, `"/forbid"`, "Names/single", "lost routes of single: http /check403"},
	} {
		t.Run(b.name, func(t *testing.T) {
			dir := t.TempDir()
			path, err := filepath.Abs(filepath.Join(root, b.file))
			must(t, err)
			source, err := os.ReadFile(path)
			must(t, err)
			if !strings.Contains(string(source), b.from) {
				t.Fatalf("%s no longer contains %s: update this break", b.file, b.from)
			}
			broken, overlayFile := filepath.Join(dir, "broken.go"), filepath.Join(dir, "overlay.json")
			must(t, os.WriteFile(broken, []byte(strings.ReplaceAll(string(source), b.from, b.to)), 0o600))
			replace, err := json.Marshal(map[string]any{"Replace": map[string]string{path: broken}})
			must(t, err)
			must(t, os.WriteFile(overlayFile, replace, 0o600))

			program := filepath.Join(dir, "stint")
			_, err = tool(root, nil, "go", "build", "-pgo=off", "-buildvcs=false", "-ldflags=-s", "-overlay", overlayFile, "-o", program, "./cmd/stint")
			must(t, err)
			if out, err := tool(".", []string{"STINT_TEST_PROGRAM=" + program}, os.Args[0], "-test.run=^Test"+b.test); err == nil || !strings.Contains(out, b.want) {
				t.Errorf("Test%s must fail with %q; got %v:\n%s", b.test, b.want, err, out)
			}
		})
	}
}
