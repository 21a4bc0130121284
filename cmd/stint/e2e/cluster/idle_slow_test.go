//go:build unix && slow

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/engine"
)

func TestFilesThatAreNotAdoptedMakeNoEntriesOrLogLines(t *testing.T) {
	inDeployment(t, []int{3, 1}, true, func(t *testing.T, d *deployment, g harness.Group) {
		d.lead(g[0])
		g[0].Must("POLICY", "SET", "own", "token-bucket", "1", "1/h")
		var tooMany strings.Builder
		tooMany.WriteString("policies:\n")
		for i := range engine.MaxPolicies {
			fmt.Fprintf(&tooMany, "  p%d: {capacity: 1, rate: 1/h}\n", i)
		}
		for _, n := range g[1:] { // the leader must fetch it
			d.write(n.Config.PoliciesFile, tooMany.String())
		}
		d.write(g[0].Config.RulesFile, "rules: [\n")
		d.mount(lowerMap, d.shards[1]...)
		d.Eventually("the file is refused", func() bool { return strings.Contains(g[0].Log(), "the files are not adopted") })
		during(5 * time.Second)
		written := func() (all []string) {
			for _, n := range d.Nodes {
				all = append(all, fmt.Sprint(raftInfo(n).Int("last_log_index"), " entries, ", strings.Count(n.Log(), "\n"), " lines;"))
			}
			return all
		}
		before := fmt.Sprint(written())
		during(5 * time.Second)
		if fmt.Sprint(written()) != before {
			t.Errorf("%s, then %s:\n%s", before, written(), g[0].LogTail())
		}
	})
}
