package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/command/billing"
)

// settleDueReports settles the due reports under p in the selected database, so that an export does not bill their
// estimates. If some remain, it writes the error reply and returns false.
func (c *Ctx) settleDueReports(p *engine.Policy, partial bool) bool {
	err := billing.SettleDueReports(c.Tx, []byte(p.Name+":"), c.updateKeys)
	if err == nil || partial {
		return true
	}
	c.W.Error("ERR expired reservations could not be settled at their last report, so the export would bill their estimates: " + err.Error())
	return false
}

// updateKeys runs f in c.Tx or, if that is read-only, in a transaction of its own with the same database.
func (c *Ctx) updateKeys(f func(*engine.Tx)) error {
	if !c.Tx.IsReadOnly() {
		f(c.Tx)
		return nil
	}
	c.Tx.End()
	db := c.DB
	return c.executor.UpdateKeys(func(tx *engine.Tx) {
		tx.Select(db)
		defer tx.Select(0)
		f(tx)
	})
}
