//go:build compat && unix

package compat

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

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

func gapField(gap any, name string) any {
	fields := gap.([]any)
	return fields[slices.Index(fields, any(name))+1]
}

// openGaps returns the entries of GAP LIST that nobody has accepted.
func (n *node) openGaps() []any {
	isAccepted := func(gap any) bool { return gapField(gap, "accepted_ms").(int64) > 0 }
	return slices.DeleteFunc(n.do("GAP LIST").([]any), isAccepted)
}

func (n *node) expectNoOpenGap() {
	n.t.Helper()
	if gaps := n.openGaps(); len(gaps) > 0 {
		n.t.Errorf("%s has the gaps %v", n, gaps)
	}
}

// acceptStartGap accepts the time before a new installation, if the running build counts that as a gap.
func (n *node) acceptStartGap() {
	if n.build.level < policy.DefaultsLevel {
		return
	}
	began, err := strconv.ParseInt(cmp.Or(n.clock, frozenAt), 10, 64)
	must(n.t, err)
	n.awaitReply("GAP ACCEPT start-"+time.Unix(0, began).UTC().Format("20060102T150405Z"), "1")
}

// acceptUnrecordedUsage accepts the counts of stateCases, if the running build reports them in stint status.
func (n *node) acceptUnrecordedUsage() {
	if n.build.level >= policy.DefaultsLevel {
		n.expect("GAP ACCEPT unrecorded-20200601-plan-4", "1")
	}
}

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
				n.acceptStartGap()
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
				n.expect("GAP LIST", acceptedFlushGap)
				n.expectNoOpenGap()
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
		n.acceptStartGap()
		n.do(setHistory + "3; LIMIT p k 2; " + setHistory + "0")
		n.stop()
		n.start(current).do("LIMIT p k 3; DEBUG CLOCK 1592265600000000000; LIMIT p k 1; " + setHistory + "3") // the next midnight
		settled := "<nil>"
		if hasOverage(old) {
			settled = "0"
		}
		n.expect("USAGE p k", "[[2020-06-16 1592265600000 1592352000000 1 9 8 0 0 0 0 0] [2020-06-15 1592179200000 1592265600000 5 9 4 0 0 0 "+settled+" 0]]")
		n.expectNoOpenGap()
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
