//go:build integration

package embedded

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func (c *tlsCluster) restartLeader() {
	c.Helper()
	i := leaderOf(c.T, c.nodes[:]...)
	if err := c.nodes[i].Shutdown(c.Context()); err != nil {
		c.Fatal(err)
	}
	c.nodes[i] = start(c.T, c.configs[i])
	c.decides()
}

func (c *tlsCluster) handshake(from, to int) error {
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	return c.nodes[from].secrets.raft.tryHandshake(ctx, c.configs[from].dialFunc(), c.configs[to].Raft.Addr)
}

func TestClusterOutlivesItsFirstRaftCertificate(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ca := issue(t, nil, inDays(900))
		first := issue(t, ca, time.Now().Add(10*time.Second))
		c := startTLSCluster(t, sim, first.trusting(ca.cert))
		c.decides()
		for i := range c.nodes {
			c.reload(i, issue(t, ca, inDays(90)).trusting(ca.cert))
		}
		time.Sleep(time.Until(first.NotAfter) + time.Second)
		c.decides()
		c.restartLeader()
	})
}

// TestRaftCARotation follows docs/operate/security.md.
func TestRaftCARotation(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		oldCA, newCA := issue(t, nil, inDays(900)), issue(t, nil, inDays(900))
		old, next, both := issue(t, oldCA, inDays(90)), issue(t, newCA, inDays(90)), oldCA.cert+newCA.cert
		c := startTLSCluster(t, sim, old.trusting(oldCA.cert))
		c.decides()

		c.await("the members", func() bool { return len(c.nodes[0].group.Status().Nodes) == 3 })
		c.reload(0, next.trusting(both))
		if n := strings.Count(c.log.String(), "a trial handshake with another node failed"); n != 2 {
			t.Errorf("%d warnings for a skipped first step:\n%s", n, &c.log)
		}
		for step, files := range []pemFiles{old.trusting(both), next.trusting(both), next.trusting(newCA.cert)} {
			for i := range c.nodes {
				c.reload(i, files)
				for pair := range 9 {
					if err := c.handshake(pair/3, pair%3); err != nil {
						t.Fatalf("step %d on node %d: from %d to %d: %v", step+1, i, pair/3, pair%3, err)
					}
				}
			}
		}
		c.restartLeader()

		c.reload(0, old.trusting(both))
		if out, in := c.handshake(0, 1), c.handshake(1, 0); out == nil || in == nil {
			t.Errorf("the retired CA is still trusted: %v, %v", out, in)
		}
	})
}
