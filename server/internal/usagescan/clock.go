package usagescan

import (
	"fmt"

	"github.com/stint-dev/stint/engine"
)

// checkMisdatedUsage returns an error if a key's usage of the wanted dates is in a later period, because the wall clock was
// ahead. Until that period begins, accepting the gap does not help: the key goes on counting there, and there is a cure.
// Afterwards the stored gap decides, if there is one yet.
func (c *gapCheck) checkMisdatedUsage(tx *engine.Tx, key []byte) error {
	if c.query.Partial || c.query.Dates == (Dates{}) {
		return nil
	}
	g, misdated := engine.HistoriesOf(tx).Misdated(key)
	if !misdated || (g.To <= tx.CalendarNow() && g.IsAmong(c.stored)) {
		return nil
	}
	own := tx.Holding(c.policy, key).Policy
	own.Limit = c.policy.Limit // the history has the policy's period
	if !c.overlapsQueriedPeriods(g, &own) {
		return nil
	}
	return fmt.Errorf("ERR %v: take a backup, and restore it with stint restore --reset-clock", g)
}
