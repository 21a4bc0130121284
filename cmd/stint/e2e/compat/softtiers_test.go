//go:build compat && unix

package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const softPlans = "POLICY SET plans calendar-window 1 month HISTORY 2 FAIL closed TIER pro 5 SOFT TIER all UNLIMITED"

// A sidecar of the release passes the tiers on, and still knows the policy's failure mode.
func TestSoftTiersBehindASidecarOfRelease(t *testing.T) {
	t.Parallel()
	server := newNode(t, "single").start(current)
	server.do(softPlans)
	sidecar := newSidecar(server, newest)
	sidecar.expect("LIMIT plans@pro k 8", "[1 5 -3 ")
	sidecar.expect("CHECK plans@all k 8", "[200 ")
	testnet.Eventually(t, sidecar.String()+" has read the policies", func() bool {
		read := sidecar.info()["upstream_policies_read_time"]
		return read != "" && read != "0"
	})
	server.stop()
	testnet.Eventually(t, sidecar.String()+" fails closed", func() bool {
		reply, err := sidecar.try("LIMIT plans@pro k")
		return err == nil && strings.Contains(fmt.Sprint(reply), "closed")
	})
}
