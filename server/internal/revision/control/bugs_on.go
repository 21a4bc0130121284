//go:build stintbugs

package control

import (
	"context"
	"os"

	"github.com/stint-dev/stint/server/internal/revision"
)

// injectRestartBug makes a restart count as an edit if the environment asks for that deliberate fault. It reports that the node
// had other files, so its next report is a change.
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
