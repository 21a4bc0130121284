package render

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/operate"
)

func TestLoansAreListed(t *testing.T) {
	var b strings.Builder
	p := Printer{W: &b, Zone: time.UTC}
	p.writeHolders(&operate.Key{Loans: 300, Holders: []operate.Holder{{ID: "a", Units: 600, UntilMs: 3000}}})
	if want := "\nTokens are on loan to:\n  a  600 until 00:00:03 UTC (in 3 s)\n  and 299 more\n"; b.String() != want {
		t.Errorf("got %q, want %q", &b, want)
	}
}
