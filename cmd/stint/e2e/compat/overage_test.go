//go:build compat && unix

package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// beforeOverage selects the releases that have grants, and neither overage nor kept units.
func beforeOverage(old *build) bool {
	return old.level >= policy.PlansLevel && old.level < policy.OverageLevel
}

// hasOverage selects the releases that have overage, kept grants and saved counts.
func hasOverage(b *build) bool { return b.level >= policy.OverageLevel }

// Since 0.5, a row of USAGE has gained four fields at its end, and an export three columns.
const releasedUsageFields = 7

var addedColumns = regexp.MustCompile(`(?m)(,\w*){3}$`)

// doReleased is do without those fields.
func (n *node) doReleased(command string) any {
	n.t.Helper()
	reply := n.do(command)
	if strings.HasPrefix(command, "USAGE ") {
		rows := reply.([]any)
		for i := range rows {
			rows[i] = rows[i].([]any)[:releasedUsageFields]
		}
	}
	return reply
}

// expectReleased wants the whole reply of doReleased.
func (n *node) expectReleased(command, want string) {
	n.t.Helper()
	if got := fmt.Sprint(n.doReleased(command)); got != want {
		n.t.Errorf("%s: %s = %s, want %s", n, command, got, want)
	}
}

// The month of frozenAt and its neighbours, as rows of USAGE begin, and a time in each neighbour.
const (
	mayRow  = "[2020-05-01 1588291200000 1590969600000 "
	juneRow = "[2020-06-01 1590969600000 1593561600000 "
	julyRow = "[2020-07-01 1593561600000 1596240000000 "
	inMay   = "1590000000000000000"
	inJuly  = "1594000000000000000"
)

const sellerPolicies = "POLICY SET quota calendar-window 1000 month TIER pro 100000; POLICY SET credits calendar-window 0 lifetime; " +
	"POLICY SET billed calendar-window 1000 month HISTORY 3 TIER pro 100000"

// purchases leaves grants that are part-spent, spent and untouched, and two balances.
const purchases = "GRANT quota part 500 ID order; LIMIT quota part 1200; GRANT quota spent 500 ID order; LIMIT quota spent 1500; " +
	"GRANT quota pro 500 ID order; LIMIT quota@pro pro 41000; LIMIT quota late 1100 FORCE; GRANT quota late 500 ID order; " +
	"GRANT credits part 50 ID order; LIMIT credits part 20; GRANT credits spent 50 ID order; LIMIT credits spent 50"

// verifyPurchases wants the replies that every build gives.
func (n *node) verifyPurchases() {
	n.expect("LIMIT quota part PEEK", "[1 1500 300 ")
	n.expect("LIMIT quota spent PEEK", "[0 1500 0 ")
	n.expect("LIMIT quota@pro pro PEEK", "[1 100500 59500 ")
	n.expect("LIMIT quota late PEEK", "[1 1500 400 ")
	n.expect("LIMIT credits part PEEK", "[1 50 30 ")
	n.expect("LIMIT credits spent PEEK", "[0 50 0 ")
	n.expect("GRANT quota part 500 ID order", "0")
}

// expectExport wants a key's row of stint usage to end with the columns granted, overage and settled.
func (n *node) expectExport(export, key, columns string) {
	n.t.Helper()
	out := current.run(n.t, append(strings.Fields("usage "+export), "--csv", "--addr", n.addr)...)
	if !regexp.MustCompile("(?m)^" + key + ",.*," + columns + "$").MatchString(out) {
		n.t.Errorf("%s: stint usage %s has no row of %s that ends with %s:\n%s", n, export, key, columns, out)
	}
}

// TestOlderPurchases wants a release's grants, balances and histories to keep their remainder, to get their overage,
// and to go on with kept units.
func TestOlderPurchases(t *testing.T) {
	eachRelease(t, beforeOverage, func(t *testing.T, old *build) {
		for name, c := range map[string]struct {
			mode string
			end  func(*node)
		}{"stopped": {"single", (*node).stop}, "killed": {"single", (*node).kill}, "strict": {"strict", (*node).kill}} {
			parallel(t, name, func(t *testing.T) {
				d := modes[c.mode](t)
				n := d[0]
				startAt := func(clock string, b *build) {
					n.clock = clock
					d.start(b)
					if c.mode != "single" {
						d.awaitFormatLevel()
					}
				}
				startAt(inMay, old)
				n.do(sellerPolicies + "; LIMIT billed acme 900 ID a; SETTLE billed:acme a 1100; DEBUG CLOCK " + frozenAt + "; " + purchases)
				n.do("GRANT billed acme 500 ID order; LIMIT billed acme 1300 ID open")
				n.verifyPurchases()
				c.end(n)

				startAt(frozenAt, current)
				n.verifyPurchases()
				n.verifyOverage()
				n.buyKeptUnits()
				c.end(n)

				startAt(inJuly, current)
				n.verifyNextMonth()
			})
		}
	})
}

func (n *node) verifyOverage() {
	n.expect("USAGE quota part", juneRow+"1200 1500 300 0 500 200 <nil> 0]")
	n.expect("USAGE quota spent", juneRow+"1500 1500 0 0 500 500 <nil> 0]")
	n.expect("USAGE quota pro", juneRow+"41000 100500 59500 0 500 0 <nil> 0]")
	n.expect("USAGE quota late", juneRow+"1100 1500 400 0 500 100 <nil> 0]")
	n.expect("USAGE credits part", " 20 50 30 0 50 20 <nil> 0]")
	n.expect("USAGE billed acme", juneRow+"1300 1500 200 0 500 300 <nil> 0] "+mayRow+"1100 1000 -100 0 0 100 <nil> 0]")
	n.expectExport("billed", "acme", "500,300,")
	n.expect("LIMIT quota pro PEEK", "[1 1500 500 ")           // a downgrade spends no grant
	n.expect("LIMIT quota@pro spent PEEK", "[1 100500 99000 ") // and an upgrade refills none
}

func (n *node) buyKeptUnits() {
	n.fails("GRANT quota part 500 ID order KEEP", "this ID was used")
	n.expect("GRANT quota part 100 ID kept KEEP; LIMIT quota part 330", "[1 1600 70 ")
	n.expect("GRANT quota spent 100 ID kept KEEP; LIMIT quota spent PEEK", "[1 1600 100 ")
	n.expect("DEL quota:late; LIMIT quota late PEEK", "[1 1400 1400 ")
	n.expect("GRANT credits part 100 ID kept KEEP; LIMIT credits part 40", "[1 150 90 ")
	n.expect("SETTLE billed:acme open 1200; GRANT billed acme 100 ID kept KEEP; LIMIT billed acme 360", "[1 1600 40 ")
}

func (n *node) verifyNextMonth() {
	n.expect("LIMIT quota part PEEK", "[1 1070 1070 ")
	n.expect("LIMIT quota spent PEEK", "[1 1100 1100 ")
	n.expect("LIMIT quota late PEEK", "[1 1000 1000 ")
	n.expect("LIMIT credits part PEEK", "[1 150 90 ")
	n.expect("LIMIT credits spent PEEK", "[0 50 0 ")
	n.do("LIMIT billed acme 9 ID july; SETTLE billed:acme july 7")
	n.expect("USAGE billed acme", julyRow+"7 1040 1033 0 40 0 7 40] "+juneRow+"1560 1600 40 0 600 560 <nil> 0] "+mayRow+"1100 1000 -100 ")
	n.expectExport("billed --period 2020-05 --ended", "acme", "0,100,")
	n.expectExport("billed --period 2020-06 --ended", "acme", "600,560,")
	n.expectExport("billed", "acme", "40,0,7")
}

// keptOverage is a stateCase with kept grants, overage and saved counts.
func keptOverage(old *node) func(*node) {
	old.do("POLICY SET sold calendar-window 1000 month HISTORY 2 TIER pro 100000; POLICY SET wallet calendar-window 0 month HISTORY 2")
	old.do("GRANT sold part 500 ID plain; GRANT sold part 200 ID kept KEEP; LIMIT sold part 1550")
	old.do("GRANT sold refunded -40 ID refund KEEP; OVERRIDE SET sold unpaid 0 month")
	old.do("LIMIT sold@pro downgraded 41000; GRANT sold downgraded 500 ID plain; LIMIT sold downgraded 10")
	old.do("GRANT wallet acme 100 ID kept KEEP; LIMIT wallet acme 80 ID a; SETTLE wallet:acme a 30; LIMIT wallet acme 5 ID open")
	// Both keys get a saved count, and the override of the second is undone.
	for _, key := range []string{"daily", "undone"} {
		old.do(strings.ReplaceAll("GRANT sold # 50 ID plain; LIMIT sold # 900; OVERRIDE SET sold # 10 day; LIMIT sold #", "#", key))
	}
	old.do("OVERRIDE DEL sold undone")
	return func(n *node) {
		n.expect("USAGE sold part", juneRow+"1550 1700 150 0 700 550 0 150]")
		n.expect("GRANT sold part 200 ID kept KEEP", "0")
		n.expect("USAGE sold refunded", juneRow+"0 1000 1000 0 0 0 0 -40]")
		n.expect("LIMIT sold unpaid PEEK", "[0 0 0 -1 ")
		n.expect("LIMIT sold downgraded PEEK", "[1 1500 490 ")
		n.expect("USAGE wallet acme", juneRow+"35 100 65 0 100 35 30 65]")
		n.expect("INSPECT sold:daily", "saved 900")
		n.expect("LIMIT sold undone PEEK", "[1 1050 149 ")
	}
}

// TestKeptUnitsOfRelease has a release leave the state of keptOverage, and crash. The current build must restore the
// saved count, settle against the kept units, and carry the rest of those into the next month.
func TestKeptUnitsOfRelease(t *testing.T) {
	eachRelease(t, hasOverage, func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		n.acceptStartGap()
		verify := keptOverage(n)
		n.kill()
		verify(n.start(current))
		n.expect("OVERRIDE DEL sold daily; LIMIT sold daily 20", "[1 1050 129 ")
		n.do("SETTLE wallet:acme open 15; DEBUG CLOCK " + inJuly)
		n.expect("LIMIT sold part 1100", "[1 1150 50 ")
		n.expect("GRANT sold refunded 100 ID payment KEEP; LIMIT sold refunded PEEK", "[1 1060 1060 ")
		n.expect("LIMIT sold downgraded PEEK", "[1 1000 1000 ")
		n.expect("LIMIT wallet acme PEEK", "[1 55 55 ")
		n.expectExport("sold --period 2020-06 --ended", "downgraded", "500,10,0")
		n.expectExport("wallet --period 2020-06 --ended", "acme", "100,45,45")
		n.stop()
	})
}
