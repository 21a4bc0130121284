//go:build integration

package embedded

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// rueidis chooses its mode by what the port replies.
func TestASingleNodeServesClusterClientsOverTLS(t *testing.T) {
	p := newPKI(t)
	for _, durability := range []Durability{DurabilityNone, DurabilityStrict} {
		var log logBuffer
		s := start(t, p.mutual(Config{
			Addrs: []string{"127.0.0.1:0"}, ClusterAddr: "tls:127.0.0.1:0", Dir: testnet.TempDir(t), Durability: durability, Password: "secret", Logger: log.logger(),
		}))
		secure, addr := p.client(p.ca), s.Addrs().Cluster.String()
		for i, o := range []rueidis.ClientOption{{InitAddress: []string{addr}, TLSConfig: secure}, {InitAddress: []string{s.Addrs().Redis[0].String()}}} {
			o.Password, o.DisableCache, o.Dialer.Timeout = "secret", true, patience
			c, err := rueidis.NewClient(o)
			if err != nil {
				t.Fatal(err)
			}
			if n, err := c.Do(t.Context(), c.B().Incr().Key("k").Build()).AsInt64(); int(n) != i+1 || (c.Mode() == rueidis.ClientModeCluster) != (i == 0) {
				t.Errorf("%s in mode %s: INCR is %d, %v", durability, c.Mode(), n, err)
			}
			c.Close()
		}
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, TLSConfig: secure, Password: "secret", ReadTimeout: patience})
		if err := c.Do(t.Context(), "POLICY", "SET", "api", 5, "1/d").Err(); err != nil || !strings.Contains(log.String(), "POLICY SET api") {
			t.Errorf("POLICY SET: %v, and the log has\n%s", err, log.String())
		}
		if reply, err := c.Do(t.Context(), "LIMIT", "api", "alice").Slice(); err != nil || reply[2] != int64(4) {
			t.Errorf("LIMIT: %v, %v", reply, err)
		}
		_ = c.Close()
		stranger := redis.NewClient(&redis.Options{Addr: addr, TLSConfig: secure, ReadTimeout: patience})
		if err := stranger.ClusterShards(t.Context()).Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
			t.Errorf("without the password: %v", err)
		}
		_ = stranger.Close()
	}
}
