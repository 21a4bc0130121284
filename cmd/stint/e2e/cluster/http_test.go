//go:build unix

package cluster

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

// TestEveryNodeAnswersOverHTTP has a gateway ask the nodes in turn, and the last one after the others are gone.
func TestEveryNodeAnswersOverHTTP(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		rules := filepath.Join(t.TempDir(), "rules.yaml")
		if err := os.WriteFile(rules, []byte(`rules:
- {name: three, limit: fixed-window 3 1h, key: header:X-Key, match: {path: /three}}
- {name: free, limit: fixed-window 3 1h, key: header:X-Key, match: {path: /free}, fail: open}
`), 0o600); err != nil {
			t.Fatal(err)
		}
		c := b.startCluster(3, func(_ int, n *node) { n.Config.HTTPAddr, n.Config.RulesFile = b.Addr(), rules })
		web := &http.Client{Transport: &http.Transport{DialContext: b.Dialer("gateway")}}
		defer web.CloseIdleConnections()
		ask := func(n *node, path string) string {
			t.Helper()
			r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+n.Config.HTTPAddr+"/check/"+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("X-Key", "alice")
			resp, err := web.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			return fmt.Sprint(resp.StatusCode, resp.Header.Get("X-RateLimit-Mode"))
		}
		for i, want := range []string{"200", "200", "200", "429", "429", "429"} {
			if got := ask(c.nodes[i%3], "three"); got != want {
				t.Errorf("request %d: %s, want %s", i, got, want)
			}
		}
		last := c.nodes.Without(c.nodes.AwaitLeader())[0]
		for _, n := range c.nodes.Without(last) {
			n.Kill()
		}
		c.Eventually("the last node knows that there is no leader", func() bool { return raftInfo(last)["serving"] == "0" })
		for path, want := range map[string]string{"three": "503", "free": "200open", "other": "200"} {
			if got := ask(last, path); got != want {
				t.Errorf("/%s without a leader: %s, want %s", path, got, want)
			}
		}
	})
}
