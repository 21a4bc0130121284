//go:build compat && unix

package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// The gap that flushUsage leaves, and its entry in GAP LIST before and after it is accepted.
const (
	flushUsage       = "POLICY SET flushed calendar-window 9 month HISTORY 2; SELECT 11; LIMIT flushed k; FLUSHDB"
	flushGapID       = "flush-20200615T120000Z-db11"
	flushGapFields   = "id " + flushGapID + " cause flush from_ms 0 to_ms 1592222400000 earliest_ms 0 db 11 policy "
	openFlushGap     = "[" + flushGapFields + " accepted_ms 0 note ]"
	acceptedFlushGap = "[" + flushGapFields + " accepted_ms 1592222400000 note ticket]"
)

// keptAcceptedGap is a stateCase. An open gap would fail stint status, for which the upgrades of shards wait.
func keptAcceptedGap(old *node) func(*node) {
	old.do(flushUsage + "; GAP ACCEPT " + flushGapID + " NOTE ticket")
	return func(n *node) { n.expect("GAP LIST", acceptedFlushGap) } // a restore adds its own
}

// verifyOpenGap wants the gap of flushUsage to be listed, and to fail the export of its database.
func (n *node) verifyOpenGap() {
	n.t.Helper()
	n.expect("GAP LIST", openFlushGap)
	out, err := n.build.try(n.t, "usage", "flushed", "--db", "11", "--addr", n.addr)
	if !strings.Contains(fmt.Sprint(err), flushGapID) {
		n.t.Errorf("%s: the export does not fail for %s: %v\n%s", n, flushGapID, err, out)
	}
}

// TestGapsOfRelease wants an open gap in a release's directory or backup to fail exports until it is accepted.
func TestGapsOfRelease(t *testing.T) {
	eachRelease(t, from(policy.InvoiceLevel), func(t *testing.T, old *build) {
		for mode, create := range modes {
			parallel(t, mode, func(t *testing.T) {
				d := create(t).start(old)
				if mode != "single" {
					d.awaitFormatLevel() // until then, a flush leaves no gap
				}
				n := d[0]
				n.do(flushUsage)
				backup := filepath.Join(t.TempDir(), "backup")
				old.run(t, "backup", backup, "--from", n.addr)

				if old == newest {
					d.replace(n, current)
				} else {
					d.upgradeAtOnce()
				}
				if len(d) > 1 {
					d.lead(n) // replies come from the leader's copy
				}
				for _, n := range d {
					n.verifyOpenGap()
				}
				newest.run(t, "gaps", "accept", flushGapID, "--note", "ticket", "--addr", n.addr)
				if len(d) > 1 {
					d.lead(d[1]) // it has applied what n has written
				}
				n.expect("GAP LIST", "["+acceptedFlushGap+"]")
				current.run(t, "usage", "flushed", "--db", "11", "--addr", n.addr)

				restored := create(t)
				current.run(t, "restore", backup, "--dir", restored[0].dir)
				restored.start(current)[0].verifyOpenGap()
			})
		}
	})
}

// TestGracePeriodOfRelease wants a history that a release has dropped to go on recording, and to come back without a gap.
func TestGracePeriodOfRelease(t *testing.T) {
	eachRelease(t, from(policy.InvoiceLevel), func(t *testing.T, old *build) {
		const setHistory = "POLICY SET p calendar-window 9 day HISTORY "
		n := newNode(t, "single").start(old)
		n.do(setHistory + "3; LIMIT p k 2; " + setHistory + "0")
		n.stop()
		n.start(current).do("LIMIT p k 3; DEBUG CLOCK 1592265600000000000; LIMIT p k 1; " + setHistory + "3") // the next midnight
		settled := "<nil>"
		if hasOverage(old) {
			settled = "0"
		}
		n.expect("USAGE p k", "[[2020-06-16 1592265600000 1592352000000 1 9 8 0 0 0 0 0] [2020-06-15 1592179200000 1592265600000 5 9 4 0 0 0 "+settled+" 0]]")
		n.expect("GAP LIST", "[]")
	})
}

// TestOlderUnrecordedUsage wants the counts of 0.9 to fail the export, but not stint status, for which an upgrade
// waits. The state that the release began has no gap before it.
func TestOlderUnrecordedUsage(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		const id = "unrecorded-20200601-p-4"
		n := newNode(t, "single")
		n.withoutRules = true
		n.start(old).do("POLICY SET p calendar-window 9 month HISTORY 2; UNRECORDED ADD p sidecar 1 1592222400000 3 30 1 2 20")
		n.stop()
		n.start(current).do("DEBUG CLOCK " + inJuly)
		current.run(t, "status", "--addr", n.addr)
		export := []string{"usage", "p", "--period", "2020-06", "--ended", "--addr", n.addr}
		if _, err := current.try(t, export...); !strings.Contains(fmt.Sprint(err), id) {
			t.Errorf("the export does not fail for %s: %v", id, err)
		}
		current.run(t, "gaps", "accept", id, "--addr", n.addr)
		current.run(t, export...)
		n.expect("UNRECORDED GET p PERIOD 2020-06", "[2020-06-01 2020-06-30 3 30 1 2 20 0]")
	})
}
