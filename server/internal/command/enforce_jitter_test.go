package command

import (
	"strings"
	"testing"
)

// TestAForcedDenialKeepsItsJitter: the reply comes from a peek after the charge, and a peek has no jitter of its own.
func TestAForcedDenialKeepsItsJitter(t *testing.T) {
	replies := map[string]bool{}
	for range 5 {
		r := newRoom(t)
		r.do(strings.Fields("POLICY SET p token-bucket 1 1/h JITTER 100")...)
		replies[r.do(strings.Split("ENFORCE,open,force,p,k,2,,,,", ",")...)] = true
	}
	if len(replies) == 1 {
		t.Errorf("every reply is %v", replies)
	}
}
