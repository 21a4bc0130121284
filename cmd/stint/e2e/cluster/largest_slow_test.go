//go:build unix && slow && !race

package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// largest returns a change whose three files have 4 MiB each, filled up with comments that hardly compress.
func (m configMap) largest() embedded.Change {
	c, random := m.change(), rand.New(rand.NewPCG(uint64(m.limit), 0))
	c.Files = append(c.Files, embedded.File{Kind: embedded.EnvoyRules, Text: []byte(envoyDomain(fmt.Sprint("d", m.limit)))})
	for i, f := range c.Files {
		for line := make([]byte, 1000); len(f.Text)+len(line)+2 <= 4<<20; {
			for j := range line {
				line[j] = byte(' ' + random.IntN(95))
			}
			f.Text = fmt.Appendf(f.Text, "#%s\n", line)
		}
		c.Files[i] = f
	}
	return c
}

// With the race detector, files of this size take half of the tier's timeout. Other tests race the same steps with small files.
func TestTheLargestRevisionsAreReplicatedAndStored(t *testing.T) {
	for _, shards := range [][]int{nil, {3}, {1, 1}} {
		t.Run(fmt.Sprint(shards), func(t *testing.T) {
			inDeployment(t, shards, false, func(t *testing.T, d *deployment, g harness.Group) {
				d.block(firstMap)
				last := d.Nodes[len(d.Nodes)-1]
				d.apply(last, lowerMap.largest())
				d.apply(last, renamedMap.largest())
				d.enforce(renamedMap, 2) // the first has made room

				for _, n := range d.Nodes {
					n.Kill()
					n.Start()
					d.serve(harness.Group{n})
				}
				d.enforce(renamedMap, 2)

				sidecar := d.AddSidecar("s", g)
				sidecar.Config.HTTPAddr, sidecar.Config.HTTPHeaders = d.Addr(), last.Config.HTTPHeaders
				sidecar.Start()
				d.Eventually("the sidecar has the rules", func() bool { return d.check(sidecar, "s") == "200 3" })
				sidecar.Stop()
				d.Nodes = d.Nodes[:len(d.Nodes)-1]

				restoreBackup(false)(t, d)
				d.apply(d.running()[0], embedded.Change{Rollback: true, Confirmed: true})
				d.enforce(lowerMap, 2)
				d.stillBlocks()
			})
		})
	}
}
