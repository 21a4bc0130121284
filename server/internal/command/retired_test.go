package command

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// revise adopts a revision with these policies, and so retires those of the one before.
func (r *room) revise(number uint64, all ...policy.Policy) {
	r.t.Helper()
	tx := r.ks.Begin(r.now)
	defer tx.End()
	err := tx.EditPolicies(func(s *policy.Set) error { return s.Revise(all, "hash", number) })
	if err != nil {
		r.t.Fatalf("%v", err)
	}
}

// A sidecar's rules and loans can be a revision behind, and must not drop a paying customer to the policy's own limit.
func TestARetiredPolicyKeepsItsTiers(t *testing.T) {
	api, wrong := policy.Parse([]byte("api"), split("10 1/s TIER pro 1000 100/s"))
	if wrong != nil {
		t.Fatal(wrong)
	}
	r := newRoom(t)
	r.revise(1, api)
	r.pipe(t, "BORROW api@pro hot a 200")
	r.revise(2)
	for _, step := range [][2]string{
		{"LIMIT api@pro k", "unknown policy 'api'"},
		{"ENFORCE error together api@pro k 4 - - - -", ":1 :1000 :996 "},
		{"ENFORCE error together api k 1 - - - -", ":1 :10 :5 "},
		{"ENFORCE error together api@gold k 1 - - - -", ":1 :10 :4 "},
		{"BORROW api@pro hot a 100 USED 150 BACK 50", "[:200 :1000 :850 "}, // no more than the first 200 are lent
		{"BORROW api@gold cold a 5", "[:0 :10 :10 "},
	} {
		got := r.pipe(t, step[0])[0]
		if !strings.Contains(got, step[1]) {
			t.Errorf("%s: %q, want %q", step[0], got, step[1])
		}
	}
}
