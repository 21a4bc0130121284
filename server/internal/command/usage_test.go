package command

import (
	"testing"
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
