//go:build integration

package embedded

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// rueidis verifies the master with ROLE.
func TestASentinelClientFindsASingleNode(t *testing.T) {
	for _, durability := range []Durability{DurabilityNone, DurabilityStrict} {
		s := start(t, Config{Addrs: []string{"127.0.0.1:0"}, Dir: testnet.TempDir(t), Durability: durability, DecisionTimeout: patience, Password: "secret", SentinelName: "limits"})
		o := rueidis.ClientOption{
			InitAddress: []string{s.redis.Addrs()[0].String()}, Password: "secret", Sentinel: rueidis.SentinelOption{MasterSet: "limits", Password: "secret"},
		}
		c, err := rueidis.NewClient(o)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := c.Do(t.Context(), c.B().Incr().Key("k").Build()).AsInt64(); n != 1 {
			t.Errorf("INCR: %d, %v", n, err)
		}
		c.Close()
		stranger := redis.NewSentinelClient(&redis.Options{Addr: o.InitAddress[0]})
		if err := stranger.Masters(t.Context()).Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
			t.Errorf("without the password: %v", err)
		}
		_ = stranger.Close()
	}
}
