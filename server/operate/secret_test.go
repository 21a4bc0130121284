package operate

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stint-dev/stint/server/rules"
)

func newSecretsNode(t *testing.T) *node {
	const text = `rules:
- {name: key, key: secret:X-Api-Key, limit: fixed-window 1 1h}
- {name: token, key: secret:Authorization, limit: fixed-window 1 1h}
- {name: files, key: [secret:X-Api-Key, path], no-key: pass, limit: fixed-window 1 1h}
`
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	web, err := rules.OpenRequests(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return newNodeWith(t, &rules.Catalog{Requests: web})
}

func hashOf(value string) string { return fmt.Sprintf("(sha256)=%x", sha256.Sum256([]byte(value))) }

func TestASecretIsNormalizedAsItsRuleDoes(t *testing.T) {
	n := newSecretsNode(t)
	for typed, want := range map[string]string{
		"token:basic  dTpw": "@token:header:Authorization" + hashOf("Basic dTpw"),
		"key:basic  dTpw":   "@key:header:X-Api-Key" + hashOf("basic  dTpw"),
		`key:bearer\x09t1`:  "@key:header:X-Api-Key" + hashOf("Bearer t1"),
		"unknown":           "unknown",
		"2001:db8::1":       "2001:db8::1",
	} {
		if got := n.look(typed).Key; got != want {
			t.Errorf("%s becomes %s, want %s", typed, got, want)
		}
	}
}

func TestASecretReachesItsCompositeKeys(t *testing.T) {
	const from = "192.0.2.1"
	n := newSecretsNode(t)
	own, other := "@files:header:X-Api-Key"+hashOf("sk_1")+" path=/a", "@files:header:X-Api-Key"+hashOf("sk_2")+" path=/a"
	n.request(own, from)
	n.request(other, from)
	n.has(n.searchNames("sk_1"), own)
	hashed := "files:sk_1"
	n.has(n.look(hashed).Counters, own)
	n.has(except(t.Context(), n, hashed, block), "give a whole key", own)
	n.reset(hashed)
	n.has(n.request(own, from), "ok")
	n.has(n.request(other, from), "quota")
	n.ok(except(t.Context(), n, own, block))
	n.has(n.request(own, from), "blocked")
}

// The admin UI logs and changes the keys that a search lists.
func TestASearchListsASecretAsItsHash(t *testing.T) {
	n := newSecretsNode(t)
	token := "@token:header:Authorization" + hashOf("Basic dTpw")
	n.request(token, "192.0.2.1")
	for text, want := range map[string]string{"key:sk_1": "@key:header:X-Api-Key" + hashOf("sk_1"), "basic  dTpw": token} {
		if got := n.searchNames(text); !slices.Equal(got, []string{want}) {
			t.Errorf("a search for %s finds %q, want %s", text, got, want)
		}
	}
}

func (n *node) searchNames(text string) (names []string) {
	n.t.Helper()
	found, err := Search(n.t.Context(), n, text, "")
	n.ok(err)
	for _, k := range found.Keys {
		names = append(names, k.Key)
	}
	return names
}
