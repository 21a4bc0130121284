package embedded

import (
	"cmp"
	"context"

	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// readoptingDebugger makes DEBUG RESET pass the node's configuration files to the revision controller before it
// replies. A reset deletes the revisions. If the files were applied again only in the background, the next check
// could find no policy.
type readoptingDebugger struct {
	introspect.Debugger
	revisions *control.Controller
}

// Reset clears the state. On a single server, the files' limits are in force again when Reset returns.
func (d readoptingDebugger) Reset() error {
	var resetErr error
	adoptErr := d.revisions.Reload(context.Background(), func() { resetErr = d.Debugger.Reset() })
	return cmp.Or(resetErr, adoptErr)
}
