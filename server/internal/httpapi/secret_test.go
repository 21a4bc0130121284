package httpapi

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/rules"
)

func hashOf(value string) string { return fmt.Sprintf("(sha256)=%x", sha256.Sum256([]byte(value))) }

func TestASecretCountsAsALongHeaderValue(t *testing.T) {
	long := strings.Repeat("k", 65)
	for _, c := range []struct {
		key    string
		fields []string
		want   string
	}{
		{"secret:x-api-key", []string{"X-Api-Key", "sk_1"}, "api:header:X-Api-Key" + hashOf("sk_1")},
		{"secret:X-Api-Key", []string{"X-Api-Key", long}, "api:header:X-Api-Key" + hashOf(long)},
		{"header:X-Api-Key", []string{"X-Api-Key", long}, "api:header:X-Api-Key" + hashOf(long)},
		{"secret:Authorization", []string{"Authorization", "bEARER \t t1"}, "api:header:Authorization" + hashOf("Bearer t1")},
		{"secret:X-Real-Ip", []string{"X-Real-Ip", "2001:db8::1"}, "api:header:X-Real-Ip" + hashOf("2001:db8::/64")},
		{"[secret:X-Api-Key, path]", []string{"X-Api-Key", "sk_1"}, "api:header:X-Api-Key" + hashOf("sk_1") + " path=/a"},
		{"[path, secret:X-Api-Key]", []string{"X-Api-Key", "sk_1"}, "api:path(2)=/a header:X-Api-Key" + hashOf("sk_1")},
		{"secret:X-Api-Key", nil, "api:ip=192.0.2.1"},
		{"secret:X-Api-Key", []string{"X-Api-Key", ""}, "api:ip=192.0.2.1"},
		{"secret:X-Api-Key", []string{"X-Api-Key", "sk_1", "X-Api-Key", ""}, "refused"},
	} {
		h := withRules(t, newHandler(t), "rules: [{policy: api, key: "+c.key+"}]")
		if got := h.outcome("/a", c.fields...); got != c.want {
			t.Errorf("%s with %q: %s, want %s", c.key, c.fields, got, c.want)
		}
	}
}

// A NAT64 address and an unusual scheme both make the handler look up a legacy key.
func TestALegacyKeyHasNoSecret(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{policy: api, key: [secret:Authorization, ip]}]")
	m := h.Matches(checkOf("/", "Authorization", "bearer sk_1", "X-Forwarded-For", "64:ff9b::198.51.100.2"))[0]
	if want := "header:Authorization" + hashOf("Bearer sk_1") + " ip=64:ff9b::/64"; string(m.legacyKey.Key) != want {
		t.Errorf("the legacy key is %s, want %s", m.legacyKey.Key, want)
	}
}

func TestACallerIsToldWhichHeaderIsMissing(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{policy: api, key: secret:X-Api-Key, no-key: refuse}]")
	if got := detail(t, h.ask("GET /check")); !strings.Contains(got, "has no header:X-Api-Key,") {
		t.Error(got)
	}
}

func TestOperatorsFindASecretsKey(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{policy: api, key: secret:Authorization, no-key: pass}]")
	c := rules.Catalog{Requests: h.Rules}
	want := []string{h.outcome("/", "Authorization", "Basic sk_1")}
	for _, caller := range []string{"Basic sk_1", "basic  sk_1", hashOf("Basic sk_1")} {
		if got := c.Keys([]byte("api"), []byte(caller)); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", caller, got, want)
		}
	}
	if got := c.Forms([]byte("api")); !slices.Equal(got, []string{"header:Authorization(sha256)=*"}) {
		t.Errorf("forms %q", got)
	}
}
