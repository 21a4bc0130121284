package router

import (
	"context"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
)

// prepareQueuedGrants lets the first shard mark the policies of the GRANTs in a transaction, unless they have had a grant.
// Unlike a single GRANT, a transaction cannot be repeated after it has turned out to need that. If this
// fails, the GRANT replies an error that says so.
func (r *Router) prepareQueuedGrants(exec *store.Request) {
	r.Table.EachQueued(exec.Args, func(cmd *command.Command, _ int, args [][]byte) {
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
			_ = c.DeliverCatalog(context.Background()) // only the key's shard matters, and it tells
		}
	})
}
