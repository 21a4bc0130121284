//go:build unix

package cluster

import (
	"net/http"
	"os"
	"testing"
)

func TestEveryNodeRejectsAnUnsizedBody(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		f := b.newFronts("bytes")
		if err := os.WriteFile(f.rules, []byte(`rules:
- {name: bytes, match: {path: /bytes}, policy: bytes, cost: 'header:Content-Length'}
- {name: trial, match: {path: /trial}, policy: trial, cost: 'header:Content-Length'}
`), 0o600); err != nil {
			t.Fatal(err)
		}
		c := b.startCluster(3, f.serve)
		leader := c.nodes.AwaitLeader()
		follower := c.nodes.Without(leader)[0]
		leader.Must("POLICY", "SET", "bytes", "fixed-window", "1000", "1h")
		follower.Must("POLICY", "SET", "trial", "fixed-window", "1000", "1h", "SHADOW")
		sidecar := f.sidecar(leader)
		web := &http.Client{Transport: &http.Transport{DialContext: b.Dialer("gateway")}}
		defer web.CloseIdleConnections()
		expectUpload := func(n *node, path, length string, want int) {
			t.Helper()
			r, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+n.Config.HTTPAddr+"/check"+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("X-Forwarded-For", "192.0.2.1")
			r.Header.Set("X-Forwarded-Content-Length", length)
			resp, err := web.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%s, %s with the length %s: status %d, want %d", n.Name, path, length, resp.StatusCode, want)
			}
		}
		for _, n := range []*node{leader, follower, sidecar} {
			expectUpload(n, "/bytes", "chunked", http.StatusLengthRequired)
			expectUpload(n, "/trial", "chunked", http.StatusOK)
		}
		expectUpload(follower, "/bytes", "1000", http.StatusOK) // the rejected uploads have charged nothing
		expectUpload(follower, "/bytes", "1", http.StatusTooManyRequests)
	})
}
