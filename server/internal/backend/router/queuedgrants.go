package router

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// prepareQueuedGrants asks the first shard to enable grants on the policies that a transaction's GRANT commands
// name, where necessary. This must happen in advance because, unlike a single GRANT, a transaction cannot be
// retried. If the preparation fails, the GRANT itself replies with an error.
func (r *Router) prepareQueuedGrants(exec *store.Request) {
	r.Table.EachQueued(exec.Args, func(cmd *command.Command, args [][]byte) {
		if cmd.Name != "grant" {
			return
		}
		p := r.Asker.State.Begin(0).Policy(args[1])
		if p == nil || p.Kind != limit.KindCalendar || p.HasGrants() {
			return
		}
		c := r.newBatchRunner()
		defer c.free()
		c.timeoutStart, c.timeoutResetsLeft, c.slots = time.Now(), maxTimeoutResets, append(c.slots[:0], firstSlot)
		grant := []store.Request{{Args: args, Cmd: cmd.Index(), DB: exec.DB, Proto: exec.Proto}}
		if prepared := c.runPipeline(grant, sendOptions{prepare: true}); prepared[0].ok() {
			_ = c.DeliverCatalog(context.Background()) // if the key's shard misses the change, the GRANT reports it
		}
	})
}
