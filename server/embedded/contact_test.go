package embedded

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestTheAdminUISaysForHowLongANodeIsSilent(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		configs := threeNodes(t, sim)
		nodes := []*Server{start(t, configs[0]), start(t, configs[1]), start(t, configs[2])}
		for _, s := range nodes {
			waitReady(t, s)
			s.AdminHandler()
		}
		// A request during one of the UI's periodic samples would wait for a mutex, which stops virtual time.
		// So the test runs between the samples at 15 s and 30 s.
		time.Sleep(16 * time.Second)
		stop := func(i int) {
			if err := nodes[i].Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second)
		}
		heardMs := func(by, of int) int64 {
			var status struct {
				Nodes []struct {
					HeardMs int64 `json:"heard_ms"`
				}
			}
			body := get(nodes[by].AdminHandler(), "/api/status").Body
			if err := json.Unmarshal(body.Bytes(), &status); err != nil || len(status.Nodes) != 3 {
				t.Fatalf("%v: %s", err, body)
			}
			return status.Nodes[of].HeardMs
		}
		dead := leaderOf(t, nodes...)
		survivors := []int{(dead + 1) % 3, (dead + 2) % 3}
		stop(dead)
		for _, by := range survivors {
			if ms := heardMs(by, dead); ms < 2000 || ms > 4000 {
				t.Errorf("3 s after the leader has stopped, node %d shows %d ms", by, ms)
			}
		}
		stop(survivors[0])
		if ms := heardMs(survivors[1], dead); ms != -1 {
			t.Errorf("without a leader, the last node shows %d ms, want -1 for unknown", ms)
		}
	})
}
