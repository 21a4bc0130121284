//go:build stintbugs

package control

import (
	"context"
	"os"

	"github.com/stint-dev/stint/server/internal/revision"
)

// injectRestartBug makes a restart count as a file edit if STINT_TEST_BUG is "restartedits". It sends the leader
// false digests, so that the node's next report looks like a change.
func (c *Controller) injectRestartBug(ctx context.Context) {
	for seq := uint64(0); os.Getenv("STINT_TEST_BUG") == "restartedits" && !c.State().Empty() && sleep(ctx, electionPoll); {
		own := c.localReport(c.members())
		own.Seq = seq
		for k := range own.Files {
			own.Files[k] = revision.FileReport{Digest: "forgotten", Error: "forgotten"}
		}
		if r, _ := c.callLeader(ctx, &request{Report: own}); r.Stored != nil && r.Stored.OK {
			return
		} else if r.Stored != nil {
			seq = r.Stored.Seq
		}
	}
}
