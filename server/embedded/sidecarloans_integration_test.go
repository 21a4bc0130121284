//go:build integration

package embedded

import (
	"fmt"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestSidecarsTogetherStayWithinALimit(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		const capacity = 600
		up := startUpstream(t, sim, Config{}) // its clock stands still, so nothing refills
		wantReplies(t, up, fmt.Sprintf("POLICY SET hot %d %[1]d/10s", capacity), "OK")
		a, b := readySidecar(t, sim, Config{}, addrOf(up)), readySidecar(t, sim, Config{}, addrOf(up))
		first, second := hotFrontEnds(t, a), hotFrontEnds(t, b)
		for _, stored := range []string{"hot:all", "hot:header:X-Key=k", "hot:shop,hot=grpc"} {
			passed, refusedBefore := int64(0), infoOf(a).Number("sidecar_local_refused")
			testnet.Eventually(t, stored+" is refused in the sidecar", func() bool {
				n := passing(first[stored]) + passing(second[stored])
				passed += n
				return n == 0 && infoOf(a).Number("sidecar_local_refused") > refusedBefore
			})
			if passed > capacity || passed == 0 { // a sidecar that stalls loses its loan, so fewer may pass
				t.Errorf("%d requests for %s have passed a limit of %d", passed, stored, capacity)
			}
		}
	})
}
