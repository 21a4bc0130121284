package embedded

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestASidecarRefundsWhatALoanHasAllowed(t *testing.T) {
	for _, policy := range []string{"hot", "hot@pro"} {
		t.Run(policy, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
				up := startUpstream(t, sim, Config{})
				wantReplies(t, up, "POLICY SET hot 1000000 1000/s TIER pro 1000000 1000/s", "OK")
				sidecar := readySidecar(t, sim, Config{}, addrOf(up))
				caller := loginAs(t, sidecar, "")
				for n := range 500 {
					got := caller.send(fmt.Sprintf("LIMIT %s k 3\nREFUND hot:k 3 ID r%d\nREFUND hot:k 3 ID r%[2]d\nECHO end", policy, n))
					if strings.Count(got, "[1 ") != 3 || !strings.HasSuffix(got, "| end") {
						t.Fatal(got)
					}
					time.Sleep(2 * time.Millisecond) // virtual
				}
				if info := infoOf(sidecar); info["sidecar_local_allowed"] == "0" {
					t.Fatalf("no loan has decided: %v", info)
				}
				if err := sidecar.Shutdown(t.Context()); err != nil {
					t.Fatal(err)
				}
				wantIn(t, pipelined(t, up, "LIMIT "+policy+" k 0"), "[1 1000000 1000000 ")
			})
		})
	}
}
