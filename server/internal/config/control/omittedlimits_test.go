package control

import (
	"strings"
	"testing"
)

func TestARollbackRestoresTheLimitOfAnOmittedPolicy(t *testing.T) {
	mistake := strings.Replace(policies("b", "a"), "5", "1", 1)
	for name, later := range map[string][]string{"listed again": {mistake}, "omitted again": {mistake, policies("a")}} {
		t.Run(name, func(t *testing.T) {
			s := newSingle(t)
			s.withFiles(policies("a", "b"))
			s.withFiles(policies("a"))
			for _, text := range later {
				s.withFiles(text)
			}
			if d, err := s.Diff(t.Context(), 2, 0); err != nil || len(d.Changes) != 1 {
				t.Errorf("the diff: %+v, %v", d, err)
			}
			r := s.makes(Change{Rollback: true, To: 2}, uint64(3+len(later)), "a b")
			if capacity := s.o.Keyspace.Begin(0).Policy([]byte("b")).Limit.A; capacity != 5 || len(r.Changes) != 1 {
				t.Errorf("the capacity is %d after %+v", capacity, r.Changes)
			}
		})
	}
}
