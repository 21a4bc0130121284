//go:build unix && slow

package cluster

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// startDirect starts a cluster with the default timeouts and without the mesh, which cannot carry TLS and never
// refuses a connection.
func startDirect(t testing.TB, size int, args ...string) *cluster {
	c := newCluster(t, mustProgram(t), size, func(_ int, n *node) { n.door, n.waits = n.raft, time.Second })
	for _, n := range c.nodes {
		n.args[slices.Index(n.args, "--join")+1] = strings.Join(c.doors(), ",")
		n.args = append(n.args, args...)
		n.start()
	}
	c.ready()
	return c
}

// awaitHealthy waits as the manual tells an operator to.
func (n *node) awaitHealthy() {
	eventually(n.t, patience, "stint status says healthy", func() bool {
		status := exec.Command(n.program, "status", "--addr", n.addr)
		status.Env = cleanEnv()
		return status.Run() == nil
	})
}

// count has clients increment one key through nodes, until stop is called. Every error goes to failed.
func count(nodes []*node, failed func(*node, error)) (stop func() (acknowledged int64)) {
	var all sync.WaitGroup
	var stopped atomic.Bool
	var sum atomic.Int64
	for i := range clients {
		all.Go(func() {
			n := nodes[i%len(nodes)]
			w := &wire{addr: n.addr}
			defer w.close()
			for !stopped.Load() {
				if _, _, err := w.do(patience, []string{"INCR", "count"}); err != nil {
					failed(n, err)
				} else {
					sum.Add(1)
				}
			}
		})
	}
	return func() int64 {
		stopped.Store(true)
		all.Wait()
		return sum.Load()
	}
}

func TestARollingRestartGivesNoError(t *testing.T) {
	c := startDirect(t, 3)
	leader := c.mustLeader()
	leader.awaitHealthy()
	var total, errs int64
	// The followers go first, so that the leader's pause for the first would stall the quorum.
	for _, n := range append(c.followers(leader), leader) {
		stop := count(c.followers(n), func(through *node, err error) {
			if atomic.AddInt64(&errs, 1) < 10 {
				t.Errorf("through %s, while %s restarts: %v", through.name, n.name, err)
			}
		})
		defer stop()
		during(100 * time.Millisecond)
		n.stop()
		during(15 * time.Second)
		begun := time.Now()
		n.start()
		c.followers(n)[0].awaitHealthy()
		total += stop()
		t.Logf("%s: healthy %v after its start; %d requests so far", n.name, time.Since(begun), total)
	}
	if got, err := leader.ask("INCRBY", "count", "0"); got != total {
		t.Errorf("the count is %v (%v) after %d increments", got, err, total)
	}
}

func TestFiveNodesWithTLSFailOverWithoutATimeout(t *testing.T) {
	public, private, err1 := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert, err2 := x509.CreateCertificate(rand.NewChaCha8([32]byte{}), template, template, public, private)
	key, err3 := x509.MarshalPKCS8PrivateKey(private)
	certFile, keyFile := filepath.Join(t.TempDir(), "node.crt"), filepath.Join(t.TempDir(), "node.key")
	if err := errors.Join(err1, err2, err3,
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600)); err != nil {
		t.Fatal(err)
	}
	c := startDirect(t, 5, "--raft-tls-cert", certFile, "--raft-tls-key", keyFile, "--raft-tls-ca", certFile)
	// From here on, no timer starts an election for 45 s.
	first := c.mustLeader()
	for _, n := range c.followers(first) {
		n.stop()
		n.waits = time.Minute
		n.start()
		n.awaitHealthy()
	}
	for want := int64(1); want <= 2; want++ {
		leader, begun := c.mustLeader(), time.Now()
		leader.kill()
		eventually(t, 30*time.Second, "another node leads", func() bool { return c.leader() != nil })
		c.ready()
		t.Logf("all nodes decide %v after the kill", time.Since(begun))
		if got, err := c.mustLeader().ask("INCR", "count"); got != want {
			t.Errorf("the count is %v (%v), want %d", got, err, want)
		}
	}
}

func TestEveryHistoryOfFiveNodesHasAnOrder(t *testing.T) {
	everyHistory(t, 5, nil, func(s scenario) bool { return strings.HasPrefix(s.name, "leader-") || s.name == "one-way-cuts" })
}

func TestOneCutOffFollowerDeposesNobody(t *testing.T) {
	c := startCluster(t, mustProgram(t), func(_ int, n *node) { n.waits = 2 * time.Second })
	leader := c.mustLeader()
	follower, term := c.followers(leader)[0], leader.info()["term"]
	for _, ways := range [][]way{
		{{leader.name, follower.name}}, {{follower.name, leader.name}}, {{leader.name, follower.name}, {follower.name, leader.name}},
	} {
		for _, w := range ways {
			c.mesh.set(w.from, w.to, fate{lost: true})
		}
		eventually(t, patience, "the follower gives up on the leader", func() bool { return follower.info()["state"] == "candidate" })
		c.mesh.heal()
		follower.awaitHealthy()
		if now := follower.info()["term"]; now != term {
			t.Fatalf("losing %v has raised the term from %s to %s", ways, term, now)
		}
	}
}
