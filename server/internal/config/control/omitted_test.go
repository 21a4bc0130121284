package control

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/revision"
)

func TestOmittedPoliciesThroughTheHistory(t *testing.T) {
	s := newSingle(t)
	want := func(omitted string) {
		t.Helper()
		if got := strings.Join(revision.Omitted(s.o.Keyspace.Begin(0).PolicySet()), " "); got != omitted {
			t.Fatalf("revision %d omits %q, want %q", s.State().Current.Number, got, omitted)
		}
	}
	wantDiff := func(from, to uint64, changes int) {
		t.Helper()
		if d, err := s.Diff(t.Context(), from, to); err != nil || len(d.Changes) != changes {
			t.Fatalf("from %d to %d: %+v, %v", from, to, d, err)
		}
	}
	s.withFiles(policies("a", "b", "c"))
	s.withFiles(policies("a", "b"))
	s.withFiles(policies("a"))
	want("b c")
	wantDiff(1, 3, 0)
	s.makes(Change{Rollback: true}, 4, "a b c")
	want("c")
	s.makes(files(ruleOf("a")), 5, "a b c")

	same := files(policies("a", "b"))
	same.Confirmed = false
	s.refuses(same, Unconfirmed, "confirmed: c")
	s.makes(files(policies("a", "b")), 6, "a b")
	want("")
	wantDiff(5, 6, 1)
	s.makes(Change{Rollback: true}, 7, "a b c")
	want("c")

	s.o.Keyspace.Begin(0).DeletePolicy([]byte("c"))
	s.policySet("c", 7)
	want("")
	s.makes(files(policies("b", "a", "d")), 8, "a b c=7 d")
	s.makes(Change{Rollback: true, To: 3, Confirmed: true}, 9, "a b c=7")
	want("b")
	s.withFiles(policies("a", "b"))
	want("")
}
