//go:build compat && unix

package compat

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/policy"
)

// A sidecar without rules files is quiet before a cluster that knows no revisions, and follows once that is upgraded.
func TestOlderClusterGainsFollowingSidecars(t *testing.T) {
	eachReleaseCostly(t, func(old *build) bool { return old.level == policy.RevisionsLevel-1 }, func(t *testing.T, old *build) {
		d := newCluster(t).start(old)
		entry := d[0]
		d.lead(d[1])
		sidecar := newNode(t, "sidecar", "--upstream", entry.addr, "--decision-timeout", "10s")
		sidecar.withoutRules = true
		sidecar.start(current)
		quiet := func(errorReplies string) {
			t.Helper()
			reads := map[string]bool{}
			testnet.Eventually(t, sidecar.String()+" has polled twice", func() bool {
				if i := sidecar.info(); i["upstream_up"] == "1" {
					reads[i["upstream_policies_read_time"]] = true
				}
				return len(reads) > 1
			})
			if got := entry.info()["errorstat_ERR"]; got != errorReplies {
				t.Errorf("%s has these error replies: %q, want %q", entry, got, errorReplies)
			}
			if got, i := sidecar.check("/key", "k"), sidecar.info(); got != http.StatusNotFound || i["upstream_errors"] != "0" {
				t.Errorf("%s responds with %d, and had the error %q", sidecar, got, i["upstream_recent_error"])
			}
		}
		quiet("count=2") // once for each connection: HELLO FALLBACK and POLICY LIST SINCE
		if log := sidecar.log(); strings.Contains(log, "ERROR") {
			t.Errorf("%s logs:\n%s", sidecar, log)
		}
		d.replace(entry, current) // its leader is still of the release
		quiet("")
		d.replace(d[2], current)
		d.replace(d[1], current)
		testnet.Eventually(t, sidecar.String()+" limits", func() bool { return sidecar.check("/key", "k") == http.StatusTooManyRequests })
	})
}
