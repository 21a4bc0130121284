//go:build unix

package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAFollowersAdminUIKeepsNoTypedCredential(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, func(_ int, n *node) { n.Config.HTTPAddr = b.Addr() })
		m := b.envoyMigration(c.nodes.Without(c.nodes.Leader())[0])
		for _, n := range c.nodes {
			n.Must("CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "10000", "protected-mode", "no")
		}
		m.leaves(99, "api_key", "sk_live_1")
		key := "@my_shop:my_shop,api_key" + sha256Text("sk_live_1")
		for _, ask := range []struct{ path, body, want string }{
			{"/api/keys", `{"part": "sk_live_1"}`, key},
			{"/api/keys", `{"part": "sk_live_2"}`, `"keys":[]`},
			{"/api/key", `{"key": "my_shop:sk_live_1", "action": "block"}`, `"reason":"blocked"`},
			{"/api/key", `{"key": "sk_live_2", "action": "block"}`, "not available"},
			{"/api/inspect", `{"key": "my_shop:sk_live_1"}`, key},
		} {
			r := httptest.NewRequest(http.MethodPost, "http://localhost"+ask.path, strings.NewReader(ask.body))
			r.Header.Set("Content-Type", "application/json")
			w := httptest.NewRecorder()
			m.node.Server().AdminHandler().ServeHTTP(w, r)
			if body := w.Body.String(); !strings.Contains(body, ask.want) || strings.Contains(body, "sk_live") {
				t.Errorf("%s %s: %s, want %s", ask.path, ask.body, body, ask.want)
			}
		}
		for _, n := range c.nodes {
			if kept := n.Log() + fmt.Sprint(n.Must("SLOWLOG", "GET", "-1"), n.Must("ACL", "LOG")); strings.Contains(kept, "sk_live") {
				t.Errorf("%s has kept a credential:\n%s", n.Name, kept)
			}
		}
	})
}
