package control

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

func TestHalfWrittenFiles(t *testing.T) {
	const head = "policies:\n  api:\n    token-bucket:\n      rate: 1/s\n      capacity: "
	const old = head + "1000\n    fail: closed\n"
	parse := func(text string) *revision.Document {
		if text == "" {
			return nil
		}
		p, err := rules.Parse(revision.Policies, []revision.File{{Name: "p", Text: []byte(text)}})
		if err != nil {
			t.Fatal(err)
		}
		return p.Document
	}
	for _, c := range []struct{ old, next, want string }{
		{old, head + "10", "error"},
		{old, head + "20", "error"},
		{head + "1000", head + "10", "error"},
		{old, head + "1000\n", "confirm"},
		{old, head + "1000", "confirm"},
		{"", head + "10", "warning"},
		{"", head + "10\n", ""},
		{head + "1000", head + "2000", ""},
		{old, head + "10\n", ""},
		{old, strings.TrimSpace(old), ""},
		{old, "policies: {api: {token-bucket: {rate: 1/s, capacity: 5}}}", ""},
		{old, `{"policies": {"api": {"token-bucket": {"rate": "1/s",` + "\n" + `"capacity": 5}}}}`, ""},
	} {
		p, got := new(plan), ""
		switch err := p.checkNotTruncated(parse(c.old), parse(c.next)); {
		case err != nil:
			got = "error"
		case p.NeedsConfirmation():
			got = "confirm"
		case len(p.Warnings) > 0:
			got = "warning"
		}
		if got != c.want {
			t.Errorf("%q after %q: %q, want %q", c.next, c.old, got, c.want)
		}
	}
}
