package render

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/health"
)

func TestTheStatusOfASidecarNamesItsUpstream(t *testing.T) {
	s := NewStatus("here:1", health.Info{"stint_version": "1", "durability": "none", "upstream": "there:1", "upstream_up": "0", "upstream_why_down": "refused"})
	text := s.Text()
	if s.State != "problem" || !strings.Contains(text, "sidecar     of there:1") || strings.Contains(text, "\nkeys") || strings.Contains(text, "loses everything") {
		t.Errorf("%s: %s", s.State, text)
	}
}
