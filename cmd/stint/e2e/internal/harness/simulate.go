//go:build unix

package harness

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// Simulate runs f with a cluster whose nodes are embedded servers on a simulated network, in virtual time. They have
// real Raft logs and state files. The rules of testnet.Bubble apply.
func Simulate(t *testing.T, f func(t *testing.T, c *Cluster)) {
	t.Helper()
	testnet.Bubble(t, func(t *testing.T, n *testnet.Network) {
		s := &simulation{t: t, net: n}
		dir := testnet.TempDir(t)
		t.Cleanup(s.killed.Wait)
		f(t, newCluster(t, s, dir))
	})
}

type simulation struct {
	t      *testing.T
	net    *testnet.Network
	killed sync.WaitGroup // servers that are shutting down unseen
}

func (s *simulation) addr() string                        { return s.net.Addr() }
func (s *simulation) advertise(_, raftAddr string) string { return raftAddr }
func (s *simulation) heal()                               { s.net.Heal() }

func (s *simulation) setFault(from, to string, f testnet.Fault) { s.net.SetFault(from, to, f) }

func (s *simulation) dial(ctx context.Context, from, addr string) (net.Conn, error) {
	return s.net.Host(from).Dial(ctx, "tcp", addr)
}

// Network returns the network of a simulated cluster.
func (c *Cluster) Network() *testnet.Network { return c.backend.(*simulation).net }

// simulated is one run of a simulated node.
type simulated struct {
	*simulation
	node   *Node
	host   *machine
	server *embedded.Server
	dead   atomic.Bool
}

func (s *simulation) start(n *Node) (instance, error) {
	i := &simulated{simulation: s, node: n, host: &machine{Host: s.net.Host(n.Name), disk: &n.Disk}}
	cfg := n.Config
	cfg.Network, cfg.Now, cfg.Logger = i.host, n.Clock.Now, slog.New(slog.NewTextHandler(i, nil))
	var err error
	i.server, err = embedded.Start(context.Background(), cfg)
	return i, err
}

// Server returns the server of a simulated node, for what an embedder can do with it. It is nil after Kill and Stop.
func (n *Node) Server() *embedded.Server {
	if i, ok := n.current().(*simulated); ok {
		return i.server
	}
	return nil
}

// Write passes the log on until the node is killed.
func (i *simulated) Write(b []byte) (int, error) {
	i.node.awaitLogReader()
	if i.dead.Load() {
		return io.Discard.Write(b)
	}
	return i.node.Write(b)
}

func (i *simulated) done() <-chan struct{} { return i.server.Done() }
func (i *simulated) reload()               { _ = i.server.Reload(context.Background()) } // it logs its errors

func (i *simulated) stop() error {
	defer i.host.Crash()
	return i.server.Shutdown(context.Background())
}

// kill cannot end goroutines. It takes the server off the network, and gives the node a copy of the data directory as
// it is while all goroutines wait, which is what a crash would leave: see Disk. The server then shuts down in the original.
func (i *simulated) kill() {
	synctest.Wait()
	if dir := &i.node.Config.Dir; *dir != "" && i.t.Context().Err() == nil { // no node starts after the test
		next := *dir + "+"
		if err := os.CopyFS(next, os.DirFS(*dir)); err != nil && !errors.Is(err, os.ErrNotExist) {
			i.t.Errorf("copy the directory of node %s: %v", i.node.Name, err)
		}
		*dir = next
	}
	i.host.disk.lost.Add(i.host.volatile.Load())
	i.dead.Store(true)
	i.host.Crash()
	i.killed.Go(func() { _ = i.server.Shutdown(context.Background()) })
}
