package embedded

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/operate"
)

// remoteNode hides that a node is in this process, so it is read by commands alone, as by the CLI.
type remoteNode struct{ operate.Node }

// sendSteadily has each key denied 120 times a minute. After the warm-up it checks the rates every second.
func sendSteadily(t *testing.T, s *Server, warmUp, checked time.Duration, keys ...string) {
	t.Helper()
	node := operate.Node{Server: s.info}
	for elapsed := time.Second; elapsed <= warmUp+checked; elapsed += time.Second {
		next := time.Now().Add(time.Second)
		for _, key := range keys {
			check := []string{"THROTTLE", key, "1", "1/h", "2"}
			if _, err := node.Do(t.Context(), check, check); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Until(next))
		if elapsed <= warmUp {
			continue
		}
		for _, reader := range []operate.Server{node, remoteNode{node}} {
			top, err := operate.Top(t.Context(), reader)
			if err != nil || len(top.Busy) != len(keys) || len(top.Denied) != len(keys) {
				t.Fatalf("after %v: %+v, %v", elapsed, top, err)
			}
			for _, rate := range append(top.Busy, top.Denied...) {
				if rate.PerMinute < 108 || rate.PerMinute > 132 {
					t.Fatalf("after %v, %T shows %+v, want 120 within 10 %%", elapsed, reader, rate)
				}
			}
		}
	}
}

func TestTopShowsASteadyRateSoonAfterAStart(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		time.Sleep(43 * time.Second) // a start in the middle of a minute
		sendSteadily(t, start(t, Config{}), 9*time.Second, 6*time.Minute, "k")
	})
}
