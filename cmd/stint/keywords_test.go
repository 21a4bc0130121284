package main

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// TestEveryKeywordIsDescribed fails for an algorithm or a policy option that the admin UI or the documentation leaves
// out. Neither can be derived from the tables, because each needs a sentence.
func TestEveryKeywordIsDescribed(t *testing.T) {
	const ui, doc = "server/internal/admin/ui/assets/limits.js", "docs/reference/policies.md"
	want := func(file, text string) {
		if !strings.Contains(readRoot(t, file), text) {
			t.Errorf("%s lacks %s: describe it beside the others", file, text)
		}
	}
	for _, a := range policy.Algorithms() {
		want(ui, "'"+a.Word+"': () =>")
		want(doc, "`"+a.Word)
	}
	for _, o := range policy.Options() {
		word := strings.ToUpper(o.Word)
		want(doc, "`"+word)
		if word == "UNIT" {
			want(ui, "p.unit") // it is part of the limit's own sentence
		} else {
			want(ui, "option('"+word+"',")
		}
	}
}
