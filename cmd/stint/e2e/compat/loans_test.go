//go:build compat && unix

package compat

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
)

// noRules are flags for data that a release may open: the counters of rules need a newer level.
var noRules = []string{"--rules=", "--envoy-rules="}

// needsLevel is in the error of each release for data of a format level that it does not know.
func needsLevel(level int) string { return fmt.Sprintf(" %d, and this program reads up to", level) }

// expect wants the last of some commands to have a reply that contains a text.
func (n *node) expect(commands, want string) {
	n.t.Helper()
	if got := fmt.Sprint(n.do(commands)); !strings.Contains(got, want) {
		n.t.Errorf("%s: %s replies %s, want %s", n, commands, got, want)
	}
}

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
			level := engine.FormatLevel
			inspected := []string{"keys with loans   1\n", fmt.Sprintf("format level      %d\n", level)}
			if mode == "strict" {
				d[0].flags = append(d[0].flags, "--raft-log", "bolt") // those releases refuse a WAL whatever it holds
			}
			if mode == "single" {
				d[0].flags = append([]string{"--interval", "1h"}, noRules...) // after SAVE, only the journal has the changes
				d.start(current)[0].do(loanPolicies + firstReports + "; SAVE; " + laterReport)
				d[0].kill()
				current.run(t, "backup", backup, "--dir", d[0].dir)
				level = loansLevel
				inspected = []string{"format level:    7\n", "db0 loans:       2 on 1 keys, 500 tokens\n", " lent=500 loans=2\n",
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

			for _, old := range releasesThat(below(loansLevel)) {
				switch mode {
				case "single":
					d[0].refusedBy(old, needsLevel(level))
				case "cluster":
					d[0].refusedBy(old, "raft.db is of format 2", d[0].flags...)
				default: // it opens a bolt log, and may begin a term before it meets the snapshot
					if out, err := old.try(t, "--addr", d[0].addr, "--dir", d[0].dir, "--durability", "strict"); !strings.Contains(fmt.Sprint(err), needsLevel(level)) {
						t.Errorf("%s opens the directory: %v\n%s", old.name, err, out)
					}
				}
				if out, err := old.try(t, "restore", backup, "--dir", filepath.Join(t.TempDir(), "data")); !strings.Contains(fmt.Sprint(err), needsLevel(level)) {
					t.Errorf("%s restores the backup: %v\n%s", old.name, err, out)
				}
			}
			verifyLoans(d.start(current))
			d.stop()

			restored := create(t)
			current.run(t, "restore", backup, "--dir", restored[0].dir)
			restored.start(current)[0].expect("INSPECT hot:k", "used 600 ")
			verifyLoans(restored)
		})
	}
}

// refusedBy wants a release to exit on the node's directory with an error that contains a text, and to change no file.
func (n *node) refusedBy(old *build, want string, flags ...string) {
	n.t.Helper()
	before := digests(n.t, n.dir)
	out, err := old.try(n.t, append([]string{"--addr", n.addr, "--dir", n.dir}, flags...)...)
	if err == nil || !strings.Contains(err.Error(), want) {
		n.t.Errorf("%s opens the directory: %v\n%s", old.name, err, out)
	}
	if after := digests(n.t, n.dir); after != before {
		n.t.Errorf("%s has changed the directory from\n%sto\n%s", old.name, before, after)
	}
}

func digests(t *testing.T, dir string) (all string) {
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || e.Name() == "lock" { // a crash leaves its PID there
			return err
		}
		b, err := os.ReadFile(path)
		all += fmt.Sprintf("%s %x\n", path, sha256.Sum256(b))
		return err
	}))
	return all
}

// TestLoansRollback wants a single server to need level 7 only for loans and the option BORROW, each on its own. When
// they have ended, state.db still has them in its deltas, and a backup of the running server does not.
func TestLoansRollback(t *testing.T) {
	t.Parallel()
	without := releasesThat(below(loansLevel))
	last := without[len(without)-1]
	const inAnHour = "DEBUG CLOCK 1592226000000000000"
	for name, x := range map[string]struct{ begin, end string }{
		"no loan": {"BORROW p k a 0; BORROW token-bucket:5:1/d k a 5", ""},
		"loan":    {"BORROW p k a 5 TTL 1m; BORROW token-bucket:100:100/s idle a 5 TTL 1m", inAnHour + "; LIMIT p k"},
		"option":  {"POLICY SET p 1000 1/d BORROW no", "POLICY SET p 1000 1/d"},
	} {
		parallel(t, name, func(t *testing.T) {
			n := newNode(t, "single", noRules...).start(current)
			n.do("POLICY SET p 1000 1/d; LIMIT p other 10; " + x.begin)
			n.stop()
			if x.end != "" {
				for _, old := range without {
					n.refusedBy(old, needsLevel(loansLevel))
				}
				backup := filepath.Join(t.TempDir(), "backup")
				n.start(current).do(x.end)
				current.run(t, "backup", backup, "--from", n.addr)
				n.stop()
				n.refusedBy(last, needsLevel(loansLevel))
				n.dir = filepath.Join(t.TempDir(), "data")
				current.run(t, "restore", backup, "--dir", n.dir)
			}
			n.flags = nil
			n.start(last).expect("LIMIT p other PEEK", "[1 1000 990 ")
		})
	}
}

// borrower returns a client that borrows from a node.
func (n *node) borrower() *client.Client {
	c, err := client.New(client.Options{Addrs: []string{n.addr}, Borrow: true, Timeout: testnet.Patience})
	must(n.t, err)
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

// plainDecisions wants a client that tries to borrow to get exactly the decisions of LIMIT, down to the last token.
// Policy p has a burst of a million.
func (n *node) plainDecisions(key string) {
	n.t.Helper()
	c, left := n.borrower(), int64(1_000_000)
	defer c.Close()
	take := func(cost int64, allowed bool) {
		if allowed {
			left -= cost
		}
		r, err := c.Limit(n.t.Context(), "p", key, client.Cost(cost))
		if err != nil || r.Allowed != allowed || r.Local || r.Remaining != left {
			n.t.Fatalf("%s: Limit = %+v, %v; want %v with %d remaining", n, r, err, allowed, left)
		}
	}
	for end := time.Now().Add(testnet.Patience); c.Stats().Loans.Commands == 0; take(1, true) {
		if time.Now().After(end) {
			n.t.Fatalf("%s: the client never tries to borrow", n)
		}
	}
	for range 20 {
		take(1, true)
	}
	take(left, true)
	take(1, false)
}

const hotPolicy = "POLICY SET p token-bucket 1000000 1000000/s"

// TestLoansFromRelease wants a client that borrows to work with a single server of each release that has no loans.
func TestLoansFromRelease(t *testing.T) {
	eachRelease(t, below(loansLevel), func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		n.do(hotPolicy)
		n.plainDecisions("k")
	})
}

// TestOlderClusterGainsLoans wants a mixed cluster to refuse loans aloud and to decide as before, and to lend when the last node is
// upgraded.
func TestOlderClusterGainsLoans(t *testing.T) {
	eachReleaseCostly(t, mixesBelow(loansLevel), func(t *testing.T, old *build) {
		file := filepath.Join(t.TempDir(), "policies.yaml")
		must(t, os.WriteFile(file, []byte("policies:\n  filed: {capacity: 1000, rate: 100/s, borrow: 250ms}\n"), 0o600))
		d := newCluster(t).start(old)
		d[0].do(hotPolicy)
		upgrade := func(n *node) {
			n.flags = append(n.flags, "--policies", file)
			d.replace(n, current)
		}
		upgrade(d[0])
		upgrade(d[1])
		for _, leader := range []*node{d[2], d[0]} {
			d.lead(leader)
			for _, n := range d {
				key, want, wantOfOption := leader.name+n.name, "upgrade them first", "upgrade them first"
				if leader.build == old {
					want, wantOfOption = "the leader does not know the command", "invalid option 'BORROW'"
				}
				if n.build == old {
					want = "unknown command 'BORROW'"
				}
				for _, proto := range []int{2, 3} {
					key := fmt.Sprint(key, "-", proto)
					limit, borrow := "LIMIT p "+key, "BORROW p "+key+" a 5"
					got := n.pipeline(proto, strings.Join([]string{borrow, limit, borrow, borrow + " USED 1", limit, borrow}, "; "))
					var shape string
					for line := range strings.Lines(got) {
						if line[0] == '-' && strings.Contains(line, want) {
							line = "refused"
						}
						shape += strings.TrimSpace(line) + " "
					}
					if shape != "refused *6 :1 :1000000 :999999 :0 :1 +ok refused refused *6 :1 :1000000 :999998 :0 :1 +ok refused " {
						t.Errorf("%s led by %s replies %q; want errors with %q between the decisions", n, leader, got, want)
					}
				}
				if got, err := n.try("POLICY SET other 1000 100/s BORROW no"); !strings.Contains(fmt.Sprint(err), wantOfOption) {
					t.Errorf("%s led by %s: POLICY SET with BORROW = %v, %v; want an error with %s", n, leader, got, err, wantOfOption)
				}
				n.plainDecisions(key)
			}
		}
		d[0].awaitLog("the policies file is applied as soon as all nodes run this version")

		upgrade(d[2])
		d.awaitFormatLevel()
		testnet.Eventually(t, "the policies file is applied", func() bool { return d[0].do("POLICY GET filed") != nil })
		d.lead(d[0])
		d[1].expect("BORROW filed k a 5", "[5 1000 995 0 800 ok 250]")
		current.borrowInGo(d[1], "k")
	})
}
