//go:build unix

package cluster

import (
	"fmt"
	"strings"
	"testing"
)

const ambiguousRate = "ambiguous rate '1.000/h': write 1000/h or 1/h"

// storedAmbiguousRate is what 1.000/h parses to. Setting it first gives the state that an earlier release has stored.
const storedAmbiguousRate = "1000/1000h"

func bucketPolicy(capacity int, rate string) string {
	return fmt.Sprintf("policies:\n  api: {capacity: %d, rate: %s}\n", capacity, rate)
}

func TestAFollowerRejectsANewAmbiguousRate(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		g := b.AddGroup("n", 3)
		g.Start()
		g.AwaitServing()
		s := b.shell(g.Without(g.AwaitLeader())[0])
		apply := func(code int, want, text string) { s.want(code, want, "apply", "--yes", s.file("f.yaml", text)) }

		apply(1, ambiguousRate, bucketPolicy(1, "1.000/h"))
		apply(1, ambiguousRate, "policies:\n  api: {capacity: 1, rate: 1/d, tiers: {pro: {rate: 1.000/h}}}\n")
		apply(1, ambiguousRate, "rules:\n- limit: 20 1.000/h\n")
		apply(0, "Revision 1", bucketPolicy(1, storedAmbiguousRate))
		apply(0, "Revision 2", bucketPolicy(2, "1.000/h"))
		apply(0, "Revision 3", bucketPolicy(3, "1000/h"))
		apply(1, ambiguousRate, bucketPolicy(2, "1.000/h"))
		s.want(0, "", "config", "rollback", "2", "--yes")
		wantCapacity(t, 2, s.node)

		s.want(1, ambiguousRate, "override", "api:k", "5", "1.000/h", "--for", "1h")
		if reply, err := s.node.Do("POLICY", "SET", "new", "5", "1.000/h"); !strings.Contains(fmt.Sprint(reply, err), ambiguousRate) {
			t.Errorf("POLICY SET: %v, %v", reply, err)
		}
	})
}

func TestAFileKeepsOnlyItsStoredAmbiguousRate(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.Add("n")
		s := b.shell(n)
		n.Config.PoliciesFile = s.file("p.yaml", bucketPolicy(1, "1.000/h"))
		if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), ambiguousRate) {
			t.Fatalf("the first start: %v", err)
		}
		s.file("p.yaml", bucketPolicy(1, storedAmbiguousRate))
		n.Start()
		n.Stop()
		s.file("p.yaml", bucketPolicy(2, "1.000/h"))
		for range 2 {
			n.Start()
			wantCapacity(t, 2, n)
			n.Stop()
		}
		n.Start()
		s.file("p.yaml", bucketPolicy(3, "1.000/h")+"  new: {capacity: 1, rate: 1.000/h}\n")
		n.Reload()
		n.AwaitLog("p.yaml:3:28: " + ambiguousRate)
		wantCapacity(t, 2, n)
	})
}
