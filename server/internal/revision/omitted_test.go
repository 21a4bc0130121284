package revision

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func TestTheMaximumOfOmittedPolicies(t *testing.T) {
	var text strings.Builder
	for i := range policy.MaxPolicies {
		fmt.Fprintf(&text, "p%d token-bucket %d 1/h\n", i, i+1)
	}
	all, set := DecodePolicies(text.String()), new(policy.Set).Edit()
	if err := set.Revise(all, "hash", 1); err != nil {
		t.Fatal(err)
	}
	MarkOmitted(set, OmittedBy(set, all[:1000]))
	if n := testing.AllocsPerRun(1, func() { IsLocked(set, set.Get([]byte("p5000"))) }); n > 0 {
		t.Fatalf("IsLocked allocates %v times", n)
	}
	for i := range all {
		if locked := IsLocked(set, set.Get([]byte(all[i].Name))); locked != (i < 1000) {
			t.Fatalf("%s: locked is %t", all[i].Name, locked)
		}
	}
	if size := len(packOmitted(set)); size*maxKeptRevisions > maxPastBytes {
		t.Errorf("%d bytes for each revision would shorten the history", size)
	}
}
