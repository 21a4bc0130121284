package embedded

import (
	"errors"
	"testing"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestRequireOnAnEmbeddedServer(t *testing.T) {
	for mode, reason := range map[client.Mode]string{client.Policy: "closed", client.Local: "local"} {
		testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
			s := start(t, Config{Durability: DurabilityNone})
			do(t, redisOf(t, s), "POLICY", "SET", "jobs", "concurrency", 1, "1m", "FAIL", "closed")
			c := clientOf(t, client.Options{Direct: s, Mode: mode})
			if err := c.Require(t.Context(), "jobs"); err != nil {
				t.Error(err)
			}
			if err := c.Require(t.Context(), "jbos"); !errors.Is(err, client.ErrUnknownPolicy) {
				t.Error(err)
			}
			_ = s.Shutdown(t.Context()) // the mode applies from here on
			if r, err := c.Limit(t.Context(), "jobs", "k"); r.Reason != reason {
				t.Errorf("mode %v: %+v, %v", mode, r, err)
			}
		})
	}
}
