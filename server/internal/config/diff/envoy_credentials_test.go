package diff_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/config/diff"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

func TestHashingADescriptorNeedsConfirmation(t *testing.T) {
	plain := func(list string) diff.Config {
		files := []revision.File{{Name: "shop.yaml", Text: []byte("domain: shop\ndescriptors: [" + list + "]")}}
		return diff.Config{Envoy: must(rules.Parse(revision.EnvoyRules, files)).WithHashed(nil).Envoy}
	}
	for _, c := range []struct{ before, after, want string }{
		{"{key: api_key, policy: api}", "{key: api_key, policy: api, secret: true}", "changed!"},
		{"{key: api_key, policy: api, secret: true}", "{key: api_key, policy: api}", "changed!"},
		{"{key: tenant, value: sk_live, policy: api}", "{key: tenant, value: sk_live, policy: api, secret: true}", "changed!"},
		{"{key: api_key, descriptors: [{key: path, policy: api}]}", "{key: api_key, secret: true, descriptors: [{key: path, policy: api}]}", "changed!"},
		{"{key: api_key}", "{key: api_key, secret: true}", "changed!"}, // for limits that Envoy sends
		{"{key: user}", "{key: user}, {key: api_key, policy: api, secret: true}", "added!"},
		{"{key: api_key, value: sk_live, policy: api@a}", "{key: api_key, value: sk_live, policy: api@b}", "changed"},
	} {
		got := compare(plain(c.before), plain(c.after))
		if summary(got) != c.want || resets(got) != strings.HasSuffix(c.want, "!") || strings.Contains(fmt.Sprint(got), "sk_live") {
			t.Errorf("%s → %s: want %s and no credential, got %+v", c.before, c.after, c.want, got)
		}
	}
	before, after := shop(t, "{key: api_key, policy: api}"), shop(t, "{key: api_key, policy: api, secret: true}")
	if got := compare(diff.Config{Envoy: before}, diff.Config{Envoy: after}); got != nil {
		t.Errorf("secret on a hashed descriptor changes %+v", got)
	}
}
