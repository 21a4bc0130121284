package render

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/health"
)

func TestTheStatusSaysHowARevisionWasMade(t *testing.T) {
	for _, c := range []struct{ source, author, want string }{
		{"files", "files of n1, n2", "from the files of n1, n2"},
		{"apply", "user default (ci)", "with stint apply by user default (ci)"},
		{"rollback", "application", "with stint config rollback by application"},
	} {
		s := NewStatus("here:1", health.Info{"stint_version": "1", "revision": "3", "revision_time": "0", "revision_source": c.source, "revision_author": c.author})
		if text := s.Text(); !strings.Contains(text, "3, made 1970-01-01T00:00:00Z "+c.want+"\n") {
			t.Errorf("want %q in\n%s", c.want, text)
		}
	}
}

func TestWhatNeedsAConfirmationIsNotLostInALongDifference(t *testing.T) {
	var out strings.Builder
	p := Printer{W: &out}
	c := Comparison{Changed: []string{"rules"}, Changes: []Difference{{Kind: "policies", Name: "login", Action: "removed", Confirm: true}}}
	p.Comparison(&c)
	if !strings.Contains(out.String(), "policies:\n  - login") || strings.Contains(out.String(), "In all") {
		t.Error(out.String())
	}
	for i := range screenful {
		c.Changes = append(c.Changes, Difference{Kind: "rules", Name: fmt.Sprint("r", i), Action: "added"})
	}
	p.Comparison(&c)
	if !strings.HasSuffix(out.String(), "In all: 10 added, 0 changed, 1 removed. Marked with !: login.\n") {
		t.Error(out.String())
	}
}
