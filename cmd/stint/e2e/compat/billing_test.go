//go:build compat && unix

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// withBillingDay gives a customer a billing day and uses up the quota.
// It renews on 20 June, 4.5 days after frozenAt.
func withBillingDay(n *node) (verify func(deployment)) {
	n.do("POLICY SET three calendar-window 3 month; OVERRIDE SET three acme DAY 20; LIMIT three acme 3")
	return func(d deployment) {
		for _, n := range d {
			if got := fmt.Sprint(n.do("LIMIT three acme PEEK")); got != "[0 3 0 388800000 388800000 quota]" {
				n.t.Errorf("%s: LIMIT replies %s", n, got)
			}
			if got := fmt.Sprint(n.do("OVERRIDE GET three acme")); !strings.Contains(got, "override DAY 20") {
				n.t.Errorf("%s: OVERRIDE GET replies %s", n, got)
			}
		}
	}
}

// TestBillingDayData wants a billing day to survive a restart and a backup, and releases without them to refuse both by their
// format level. Only an override has the day, which a release would otherwise ignore.
func TestBillingDayData(t *testing.T) {
	t.Parallel()
	for mode, create := range modes {
		parallel(t, mode, func(t *testing.T) {
			d, backup := create(t), filepath.Join(t.TempDir(), "backup")
			if mode == "single" {
				d[0].flags = []string{"--rules=", "--envoy-rules="} // their counters need a newer level too
			}
			verify := withBillingDay(d.start(current)[0])
			if mode == "single" {
				d.stop()
				current.run(t, "backup", backup, "--dir", d[0].dir)
			} else {
				d.awaitConvergence()
				d[0].do("RAFT SNAPSHOT")
				current.run(t, "backup", backup, "--from", d[0].addr)
				d.stop()
			}
			refused := func(what, out string, err error) {
				if text := fmt.Sprint(out, err); err == nil || !strings.Contains(text, "and this program reads up to") {
					t.Errorf("%s: %v\n%s", what, err, out)
				}
			}
			for _, old := range releasesThat(below(billingLevel)) {
				if mode == "single" {
					out, err := old.try(t, "--addr", d[0].addr, "--dir", d[0].dir)
					refused(old.name+" opens the directory", out, err)
				}
				out, err := old.try(t, "restore", backup, "--dir", filepath.Join(t.TempDir(), "data"))
				refused(old.name+" restores the backup", out, err)
			}
			verify(d.start(current))
			if len(d) > 1 {
				for _, n := range d { // replies come from the leader's copy
					d.lead(n)
					verify(deployment{n})
				}
			}
			d.stop()
			restored := create(t)
			current.run(t, "restore", backup, "--dir", restored[0].dir)
			verify(restored.start(current))
		})
	}
}

// TestOlderClusterGainsBillingDays wants a mixed cluster to refuse billing days aloud, and to apply a policies file that has one
// when the last node is upgraded.
func TestOlderClusterGainsBillingDays(t *testing.T) {
	eachReleaseCostly(t, mixesBelow(billingLevel), func(t *testing.T, old *build) {
		file := filepath.Join(t.TempDir(), "policies.yaml")
		must(t, os.WriteFile(file, []byte("policies:\n  pro: {calendar-window: {limit: 5, period: month}, day: 31}\n"), 0o600))
		d := newCluster(t).start(old)
		d[0].do("POLICY SET pro calendar-window 5 month; LIMIT pro acme 2")
		upgrade := func(n *node) {
			n.flags = append(n.flags, "--policies", file)
			d.replace(n, current)
		}
		upgrade(d[0])
		for leader, want := range map[*node]string{d[0]: "upgrade them first", d[1]: "'DAY'"} {
			d.lead(leader)
			for _, n := range d {
				for _, line := range []string{"POLICY SET other calendar-window 5 month DAY 2", "OVERRIDE SET pro acme DAY 2"} {
					if got, err := n.try(line); !strings.Contains(fmt.Sprint(err), want) {
						t.Errorf("%s led by %s: %s = %v, %v; want an error with %s", n, leader, line, got, err, want)
					}
				}
				if got := fmt.Sprint(n.do("LIMIT pro acme PEEK")); got != "[1 5 3 0 1339200000 ok]" { // until 1 July
					t.Errorf("%s led by %s: LIMIT replies %s", n, leader, got)
				}
			}
		}
		d[0].awaitLog("the policies file is applied as soon as all nodes run this version")

		upgrade(d[1])
		upgrade(d[2])
		d.awaitFormatLevel()
		testnet.Eventually(t, "the count moves to 30 June", func() bool {
			return fmt.Sprint(d[0].do("LIMIT pro acme PEEK")) == "[1 5 3 0 1252800000 ok]"
		})
		verify := withBillingDay(d[0])
		d[0].do("OVERRIDE SET three header:X-Api-Key=acme DAY 21")
		d.lead(d[2])
		d[2].kill()
		d[:2].awaitConvergence()
		verify(d[:2])
		for _, n := range d[:2] {
			resp, _ := n.request(n.http+"/check", "", "X-Forwarded-Method", "GET", "X-Forwarded-Host", "example.com", "X-Forwarded-Uri", "/policy", "X-Api-Key", "acme")
			if got := resp.Header.Get("RateLimit") + " " + resp.Header.Get("RateLimit-Policy"); !strings.Contains(got, "t=475200 ") || !strings.HasSuffix(got, "w=2678400") {
				t.Errorf("%s: /check replies %s, want a window from 21 May to 21 June", n, got)
			}
		}
	})
}
