package command

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

func TestUsageShowsWhatIsLeftOfKeptUnits(t *testing.T) {
	billingSteps(t, [][2]string{
		{"POLICY SET b calendar-window 100 month HISTORY 2", "OK"},
		{"GRANT b k 5 ID a", ":1"},
		{"GRANT b k 50 ID b KEEP", ":1"},
		{"LIMIT b k 120", "ok"},
		{"USAGE b k", ":120 :155 :35 :0 :55 :20 :0 :35]"},
	})
}

func TestUsageRowsGrowOnlyOnceEveryNodeIsUpgraded(t *testing.T) {
	for _, x := range []struct {
		level        int
		command, row string
	}{
		{policy.OverageLevel - 1, "USAGE q k", "*7"},
		{policy.OverageLevel, "USAGE q k", "*11"},
		{policy.OverageLevel - 1, "USAGESCAN q 0", "*9"},
		{policy.OverageLevel, "USAGESCAN q 0", "*12"},
	} {
		r := newRoom(t)
		r.pipe(t, "POLICY SET q calendar-window 100 month")
		r.pipe(t, "LIMIT q k")
		overlay := r.ks.NewOverlay()
		overlay.Level = x.level
		request, _ := r.request(split(x.command))
		reply, _ := r.exec.Execute(overlay.Begin(r.now), []store.Request{request}, nil)
		if !strings.Contains(string(reply), "*1\r\n"+x.row+"\r\n") {
			t.Errorf("%+v: %q", x, reply)
		}
	}
}
