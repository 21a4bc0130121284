package policyjoin

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/server/rules"
)

func TestJoinKeepsCommentsInAnyOrder(t *testing.T) {
	a := render.File{Name: "a.yaml", Text: "# head\r\npolicies: # all\r\n    # above\r\n    z: {capacity: 1, rate: 1/s} # beside\r\n# foot\r\n"}
	b := render.File{Name: "b.json", Text: `{"policies": {"b": {"capacity": 2, "rate": "1/s"}}}`}
	const want = `policies:

  # From "a.yaml"
  # head
  # all
  # above
  z: {capacity: 1, rate: 1/s} # beside
  # foot

  # From "b.json"
  "b": {"capacity": 2, "rate": "1/s"}
`
	for _, files := range [][]render.File{{a, b}, {b, a}} {
		if got, err := Join(files); err != nil || got.Text != want || got.Name != "a.yaml + b.json" {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

// FuzzJoin checks that every valid file can be joined, and keeps its meaning.
func FuzzJoin(f *testing.F) {
	for _, text := range []string{
		"policies: {}",
		"\ufeff%YAML 1.1\n---\npolicies:\n 007: {capacity: 010, rate: 1.10, shadow: no}\n...",
		"policies:\n  null: {capacity: 1, rate: 1, tiers: {free, pro: {capacity: 2}}}",
		"policies:\n  a:\n    capacity: '1'\n    rate: >-\n      1 per\n      hour\n    tiers:\n      free: # c",
		"policies: { # a\n  a: # b\n   {capacity: # c\n 1, # d\n # e\n rate: 1.000/h}, # f\n}",
		"policies:\n  a: # b\n    {capacity: 1, rate: 1}",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.ToValidUTF8(text, "") + "\n"
		alone, err := rules.ParsePolicies("a", []byte(text))
		if err != nil {
			return
		}
		joined, err := Join([]render.File{{Name: "a\n\xff", Text: text}, {Name: "b", Text: "policies: {}"}})
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got, err := rules.ParsePolicies("joined", []byte(joined.Text)); err != nil || got.Hash != alone.Hash {
			t.Fatalf("%q becomes %q: %v", text, joined.Text, err)
		}
	})
}
