//go:build integration && unix

package cluster

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestAnOmittedPolicyDecidesOnEveryShard(t *testing.T) {
	for _, shards := range [][]int{nil, {1, 1}} {
		inDeployment(t, shards, false, func(t *testing.T, d *deployment, g harness.Group) {
			d.block(firstMap)
			d.restart(renamedMap, d.Nodes...)
			d.enforce(renamedMap, 2)
			last := d.Nodes[len(d.Nodes)-1]
			sidecar := d.AddSidecar("s", g)
			sidecar.Start()
			d.Eventually("the sidecar has the policy", func() bool {
				got, _ := sidecar.Do("POLICY", "GET", firstMap.policy)
				return got != nil
			})
			for i, user := range mallory {
				via := []*node{last, sidecar}[i%2]
				if got := via.Must("LIMIT", firstMap.policy, "header:X-User="+user).([]any)[0]; got != int64(0) {
					t.Errorf("%s is no longer blocked on %s", user, via.Name)
				}
			}
			named := func() bool { return strings.Contains(last.Must("INFO", "revision").(string), "put api back") }
			if !named() {
				t.Error("the status does not name the policy")
			}
			last.Must("POLICY", "DEL", firstMap.policy)
			d.Eventually("the status no longer names it", func() bool { return !named() })
		})
	}
}
