//go:build compat && unix

package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// Two borrowers take loans, and one of them reports later.
const (
	firstReports = "BORROW hot k a 300 TTL 1m; BORROW hot k b 200 TTL 2m"
	laterReport  = "BORROW hot k a 300 USED 100 BACK 50 REFUSED 7 TTL 1m"
)

// verifyLoans wants the state after laterReport. A repeated report changes nothing only if all its totals are stored.
func verifyLoans(d deployment) {
	for _, n := range d {
		n.expect("POLICY GET hot", "spec token-bucket 1000 100/s BORROW 250ms")
		n.expect("POLICY GET cold", "spec token-bucket 1000 100/s BORROW no")
		n.expect(laterReport, "[450 1000 400 0 125000 ok 250]")
		n.expect("INSPECT hot:k", "used 600 remaining 400 reset_ms 125000 lent 500 loans 2 holders [[a 300 60000] [b 200 120000]]")
		n.expect("LIMIT hot k 401 PEEK", "[0 1000 400 10 125000 quota]")
	}
}

const loanPolicies = "POLICY SET hot 1000 100/s BORROW 250ms; POLICY SET cold 1000 100/s BORROW no; "

// TestLoansData wants loans and the option BORROW to survive a crash, a restart, a snapshot, a failover and a backup.
func TestLoansData(t *testing.T) {
	t.Parallel()
	for mode, create := range modes {
		parallel(t, mode, func(t *testing.T) {
			d, backup := create(t), filepath.Join(t.TempDir(), "backup")
			// A cluster writes at the newest level, and a single server at the one that its data needs.
			inspected := []string{"keys with loans   1\n", fmt.Sprintf("format level      %d\n", current.level)}
			if mode == "single" {
				d[0].flags = append([]string{"--interval", "1h"}, noRules...) // after SAVE, only the journal has the changes
				d.start(current)[0].do(loanPolicies + firstReports + "; SAVE; " + laterReport)
				d[0].kill()
				current.run(t, "backup", backup, "--dir", d[0].dir)
				inspected = []string{"format level:    9\n", "db0 loans:       2 on 1 keys, 500 tokens\n", " lent=500 loans=2\n",
					`db0 "hot:k" loan "a" tokens=300 granted=450 used=100 back=50 until=2020-06-15T12:01:00Z`}
			} else {
				d.start(current).awaitFormatLevel()
				d[0].do(loanPolicies + firstReports)
				d.awaitConvergence()
				for _, n := range d {
					n.do("RAFT SNAPSHOT")
				}
				d[0].do(laterReport)
				current.run(t, "backup", backup, "--from", d[0].addr)
				for _, n := range d {
					n.kill()
				}
			}
			out := current.run(t, "inspect", "--keys", backup)
			for _, want := range inspected {
				if !strings.Contains(out, want) {
					t.Errorf("stint inspect lacks %q:\n%s", want, out)
				}
			}
			d.start(current)[0].expect("INSPECT hot:k", "used 600 ") // before a report could repair it
			verifyLoans(d)
			if len(d) > 1 {
				d.lead(d[0])
				d[0].kill()
				d = d[1:]
				d.awaitConvergence()
				verifyLoans(d)
			}
			d.stop()

			verifyLoans(d.start(current))
			d.stop()

			restored := create(t)
			current.run(t, "restore", backup, "--dir", restored[0].dir)
			restored.start(current)[0].expect("INSPECT hot:k", "used 600 ")
			verifyLoans(restored)
		})
	}
}
