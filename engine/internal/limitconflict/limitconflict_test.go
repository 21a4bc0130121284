package limitconflict

import (
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestARolloutOnManyKeysIsBoundedAndDisplacesNoActiveDispute(t *testing.T) {
	var table Table
	longer := limit.WindowLimit{Limit: 10, Period: 3600e9}.Params()
	for range replacementsBeforeHold {
		table.Shorten(0, limit.KindFixed, longer, false, 0)
	}
	for i := range int64(20 * maxPerStripe) {
		table.Sent(0, longer, i+1)
		table.Shorten(uint64(i+1)*stripes, limit.KindFixed, longer, false, i)
	}
	if holds, _ := table.Shorten(0, limit.KindFixed, longer, true, 1e9); !holds || len(table.stripes[0].conflicts) != maxPerStripe {
		t.Errorf("holds %v, among %d", holds, len(table.stripes[0].conflicts))
	}
	table.Reset()
	if table.Holding(1e9) || len(table.stripes[0].conflicts) != 0 {
		t.Error("Reset has left a dispute")
	}
}
