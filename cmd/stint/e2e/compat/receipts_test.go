//go:build compat && unix

package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// These leave receipts that are open, settled and from before a reset, and a history.
const (
	firstRequests = "POLICY SET pro calendar-window 100 month HISTORY 3; LIMIT pro acme 9 ID reset; DEL pro:acme; LIMIT pro acme 30 ID settled"
	laterRequests = "SETTLE pro:acme settled 10; LIMIT pro acme 20 ID open"
)

func verifyReceipts(d deployment) {
	for _, n := range d {
		n.expect("POLICY GET pro", "HISTORY 3")
		n.expect("SETTLE pro:acme reset 7 pro:acme settled 10", "[1 1]")
		n.expect("LIMIT pro acme 20 ID open", "[1 100 70 0 1339200000 repeat]")
		n.expect("USAGE pro acme", " 37 100 70 ")
	}
}

// TestReceiptsData wants receipts and histories to survive a crash, a snapshot, a restart and a backup.
func TestReceiptsData(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"single", "strict"} {
		parallel(t, mode, func(t *testing.T) {
			d, backup := modes[mode](t), filepath.Join(t.TempDir(), "backup")
			n, inspected := d[0], "receipts: 3 usage histories: 1 db0: 1 keys"
			n.withoutRules = true
			if mode == "single" {
				n.flags = []string{"--interval", "1h"} // after SAVE, only the journal has the changes
				d.start(current)[0].do(firstRequests + "; SAVE; " + laterRequests)
				n.kill()
				current.run(t, "backup", backup, "--dir", n.dir)
			} else {
				d.start(current).awaitFormatLevel()
				n.do(firstRequests + "; RAFT SNAPSHOT; " + laterRequests)
				current.run(t, "backup", backup, "--from", n.addr)
				n.kill()
				inspected = "keys 2 receipts 3 usage histories 1" // the policy counts as a key
			}
			if out := current.run(t, "inspect", backup); !strings.Contains(strings.Join(strings.Fields(out), " "), inspected) {
				t.Errorf("stint inspect lacks %q:\n%s", inspected, out)
			}
			verifyReceipts(d.start(current))
			if f := n.info(); f["receipts"] != "3" || f["receipts_repeats"] != "1" || f["receipts_settled"] != "1" || f["usage_histories"] != "1" {
				t.Errorf("INFO: %v", f)
			}
			d.stop()
			restored := modes[mode](t)
			restored[0].withoutRules = true
			current.run(t, "restore", backup, "--dir", restored[0].dir)
			verifyReceipts(restored.start(current))
		})
	}
}

// TestReceiptsOfRelease has a release leave a history of two periods and an open receipt of the first, and crash. The
// current build must settle that receipt in its own period.
func TestReceiptsOfRelease(t *testing.T) {
	const (
		nextDay = "DEBUG CLOCK 1592265600000000000" // 2020-06-16 00:00 UTC
		periods = "[[2020-06-16 1592265600000 1592352000000 7 100 93 0] [2020-06-15 1592179200000 1592265600000 %d 100 %d 0]]"
	)
	eachRelease(t, from(policy.ReceiptsLevel), func(t *testing.T, old *build) {
		for _, mode := range []string{"single", "strict"} {
			d := modes[mode](t)
			n := d[0]
			d.start(old)
			n.do("POLICY SET p calendar-window 100 day HISTORY 3; LIMIT p k 10; CHECK p k 30 ID open TTL 1d; " + nextDay + "; LIMIT p k 7")
			n.kill()
			d.start(current)
			n.do(nextDay)
			n.expectReleased("USAGE p k", fmt.Sprintf(periods, 40, 60))
			n.do("SETTLE p:k open 5")
			n.expectReleased("USAGE p k", fmt.Sprintf(periods, 15, 85))
			d.stop()
		}
	})
}
