//go:build !race

// The race detector makes sync.Pool forget at random, so allocations can be counted only without it.

package acl_test

import "testing"

func TestAPermittedCallDoesNotAllocate(t *testing.T) {
	u := usersOf(t, "user u ~x ~api:* &news +@all").Current().Find("u")
	for _, call := range usualCalls {
		args := words(call)
		cmd, _ := table.Find(args)
		if n := testing.AllocsPerRun(10, func() {
			if u.Check(cmd, args) != nil {
				t.Fatal(call, "is denied")
			}
		}); n != 0 {
			t.Errorf("%s: %v allocations", call, n)
		}
	}
}
