package control

import (
	"context"
	"fmt"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// This file rejects policies and rules until all nodes of the cluster can read them. An older node would fail open
// under a rule that it cannot read.

// levelError is the format level that rejected policies or rules need.
type levelError int32

func (e levelError) Error() string {
	return fmt.Sprintf("some nodes of the cluster cannot read these policies or rules, which need format level %d: upgrade them first", int32(e))
}

// checkFormatLevel returns a levelError if nodes at that level cannot read the draft's policies or rules.
func checkFormatLevel(level int, d *revision.Draft) error {
	needed := 0
	for i := range d.Policies {
		needed = max(needed, d.Policies[i].Level())
	}
	for k, document := range d.Documents {
		if document != nil {
			needed = max(needed, document.Level, d.Credentials[k].Level())
		}
	}
	if level < needed {
		return levelError(needed)
	}
	return nil
}

// explainRejection returns an Upgrading error if the leader has rejected as Invalid a file that is valid, but needs
// a higher format level. A leader of the previous release takes new syntax for a mistake. Otherwise it returns err.
func (c *Controller) explainRejection(q *Change, err error) error {
	level := c.o.Cluster.Level()
	if !hasCode(err, Invalid) || level == 0 || level >= engine.FormatLevel {
		return err
	}
	for k, files := range q.Files {
		parsed, invalid := parseGivenFiles(&memlimit.Budget{Room: memlimit.Serving}, k, files)
		if invalid != nil {
			continue
		}
		d := revision.Draft{Documents: map[revision.Kind]*revision.Document{k: parsed.Document}}
		if k == revision.Policies {
			d.Policies = parsed.Policies.All
		}
		if tooNew := checkFormatLevel(level, &d); tooNew != nil {
			return &Error{Upgrading, tooNew.Error()}
		}
	}
	return err
}

// upgradeHasEnded reports whether the cluster has reached the format level needed by files that checkFormatLevel
// rejected. It must be polled, because there is no notification of a level change.
func (c *Controller) upgradeHasEnded(ctx context.Context) bool {
	awaited := int(c.awaitedLevel.Load())
	if awaited == 0 || c.o.Cluster.Level() < awaited {
		return false
	}
	var level int
	err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { level = tx.Level() })
	return err == nil && level >= awaited
}
