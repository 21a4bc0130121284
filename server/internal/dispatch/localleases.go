package dispatch

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// releaseLocalLeases ends the leases of the failure mode "local" that an undecided RELEASE or SETTLE names. The command
// still gets the store's error, because the store may hold a lease or a receipt with the same ID.
func (a *Asker) releaseLocalLeases(r *store.Request) {
	cmd := a.Table.All[r.Cmd]
	endsLeases := cmd.Name == "release" || (cmd.Name == "settle" && !command.IsReport(cmd, r.Args))
	if !endsLeases {
		return
	}
	share := a.outages().existingLocalShare()
	if share == nil {
		return
	}
	tx := share.Begin(a.decisionTime(), r.DB)
	defer tx.End()
	const entryArgs = 3 // a key, an ID and, in SETTLE, a cost
	for at := 1; at+1 < len(r.Args); at += entryArgs {
		key, id := r.Args[at], r.Args[at+1]
		if _, held := tx.Lease(key, id); held { // Release would also drop a receipt, and a retry would then count twice
			_, _ = tx.Release(key, id) // cannot fail for a lease that exists
		}
	}
}
