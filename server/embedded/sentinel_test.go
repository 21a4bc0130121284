package embedded

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// rueidis verifies the master with ROLE.
func TestASentinelClientFindsASingleNode(t *testing.T) {
	for _, durability := range []Durability{DurabilityNone, DurabilityStrict} {
		s := start(t, Config{Addrs: []string{"127.0.0.1:0"}, Dir: t.TempDir(), Durability: durability, DecisionTimeout: patience, Password: "secret", SentinelName: "limits"})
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

func TestSentinelNameIsChecked(t *testing.T) {
	for _, name := range []string{"my master", "a\n", strings.Repeat("a", 129)} {
		if err := (Config{SentinelName: name}).Validate(); err == nil || !strings.Contains(err.Error(), "SentinelName") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestEveryNodeAnnouncesANewLeader(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	var nodes []*Server
	for _, c := range threeNodes(t) {
		c.Addrs, c.Raft.ClientAdvertise = []string{"127.0.0.1:0"}, []string{c.Raft.NodeID + ".test:6390"}
		nodes = append(nodes, start(t, c))
	}
	var events []*redis.PubSub
	for _, s := range nodes {
		waitReady(t, s)
		sub := redisOf(t, s).Subscribe(ctx, "+switch-master")
		defer sub.Close()
		if _, err := sub.Receive(ctx); err != nil {
			t.Fatal(err)
		}
		events = append(events, sub)
	}
	// Whoever leads now, the second handover is a change.
	for _, to := range nodes[:2] {
		for _, s := range nodes {
			r, want := redisOf(t, s), fmt.Sprintf("[%s.test 6390]", to.cfg.Raft.NodeID)
			for tick := time.Tick(10 * time.Millisecond); do(t, r, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") != want; <-tick {
				if err := to.group.Transfer(to.cfg.Raft.NodeID); ctx.Err() != nil {
					t.Fatalf("%s does not name %s: %v", s.cfg.Raft.NodeID, want, err)
				}
			}
		}
	}
	for i, sub := range events {
		for payload := ""; !strings.HasSuffix(payload, ".test 6390 n1.test 6390"); {
			m, err := sub.ReceiveTimeout(ctx, patience)
			if err != nil {
				t.Fatalf("node %d, after %q: %v", i, payload, err)
			}
			payload = m.(*redis.Message).Payload
		}
	}
}
