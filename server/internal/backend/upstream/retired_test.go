package upstream

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// Otherwise stint status says of a rule that it still gets decisions, while the upstream refuses to make them.
func TestADroppedPolicyEndsWhenItLeavesTheHistory(t *testing.T) {
	p, err := policy.Parse([]byte("api"), [][]byte{[]byte("5"), []byte("1/s")})
	set := new(policy.Set).Edit()
	if err != nil || replacePolicies(set, []policy.Policy{p}, nil, 1) != nil {
		t.Fatal(err)
	}
	for number := uint64(2); number <= 34; number++ { // the history of revision 34 begins with 3
		if err := replacePolicies(set, nil, nil, number); err != nil || (set.Retired([]byte("api")) == nil) != (number == 34) {
			t.Fatalf("revision %d: %v, %v", number, set.Retired([]byte("api")), err)
		}
	}
}
