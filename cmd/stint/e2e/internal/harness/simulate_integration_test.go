//go:build integration && unix

package harness

import (
	"testing"
	"time"
)

// A graceful stop would flush, so this shows that Kill is a crash.
func TestASimulatedKillLosesWhatWasNotWritten(t *testing.T) {
	Simulate(t, func(t *testing.T, c *Cluster) {
		n := c.Add("n")
		n.Config.Journal = "off"
		n.Start()
		n.Must("SET", "flushed", "1")
		<-time.After(2 * time.Second)
		n.Must("SET", "late", "1")
		n.Kill()
		n.Start()
		if flushed, late := n.Must("GET", "flushed"), n.Must("GET", "late"); flushed != "1" || late != nil {
			t.Errorf("flushed = %v, late = %v", flushed, late)
		}
	})
}

func TestASimulatedNodeFollowsItsClock(t *testing.T) {
	Simulate(t, func(t *testing.T, c *Cluster) {
		n := c.Add("n")
		n.Start()
		n.Must("SET", "k", "1", "EX", "60")
		n.Clock.Step(-time.Hour)
		if ttl := n.Must("TTL", "k"); ttl != int64(60) {
			t.Errorf("after a step back, TTL = %v", ttl)
		}
		n.Clock.Step(2 * time.Hour)
		if got := n.Must("GET", "k"); got != nil {
			t.Errorf("after a step forward, k = %v", got)
		}
	})
}
