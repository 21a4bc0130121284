package introspect

import (
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

func TestShadowModeOnOneNodeHidesNoDenialOfAnother(t *testing.T) {
	node := func(r engine.Refusals) store.NodeCounts {
		return store.NodeCounts{Refusals: []engine.Refusals{r}, Found: []engine.Refused{{Key: []byte("p:k"), Refusals: r}}}
	}
	denied := engine.Refusals{Minute: 60 * second, Refused: 9, Reason: engine.ReasonQuota, WaitMs: 5}
	shadow := engine.Refusals{Minute: 60 * second, Refused: 1, Reason: engine.ReasonShadow}
	for _, nodes := range [][]store.NodeCounts{{node(denied), node(shadow)}, {node(shadow), node(denied)}} {
		if all := mergeDenialHistories(nodes); len(all) != 1 || all[0] != denied {
			t.Errorf("the minutes of the key: %+v", all)
		}
		if all := mergeDeniedKeys(nodes); len(all) != 1 || all[0].Refusals != denied {
			t.Errorf("the found keys: %+v", all)
		}
	}
}
