//go:build compat && unix

package compat

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
)

const (
	// patience bounds every wait; only a failing test waits so long.
	patience = 40 * time.Second
	// frozenAt stops every server's clock (2020-06-15 12:00 UTC), so replies depend only on the requests.
	frozenAt = "1592222400000000000"
)

// node is a data directory and addresses, which one build after another serves.
type node struct {
	t     *testing.T
	name  string
	dir   string
	flags []string

	addr, http, admin, pprof string

	build   *build
	process *exec.Cmd // nil: stopped
	exited  chan error
}

func newNode(t *testing.T, name string, flags ...string) *node {
	n := &node{
		t: t, name: name, dir: filepath.Join(t.TempDir(), "data"), flags: flags,
		addr: freeAddr(t), http: freeAddr(t), admin: freeAddr(t), pprof: freeAddr(t),
	}
	t.Cleanup(func() {
		if n.process != nil {
			_ = n.process.Process.Kill()
			<-n.exited
		}
		if log := n.log(); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", n.name, log[max(0, len(log)-1500):])
		}
	})
	return n
}

func (n *node) String() string { return n.name + " (" + n.build.name + ")" }

var portsUsed atomic.Int32

// freeAddr returns a port below the ephemeral range, so no outgoing connection takes it during a restart.
func freeAddr(t *testing.T) string {
	for range 1000 {
		port := 10000 + (os.Getpid()%20*500+int(portsUsed.Add(1)))%10000
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			must(t, l.Close())
			return l.Addr().String()
		}
	}
	t.Fatal("no free port")
	return ""
}

// start starts a build on the node's directory and waits until it answers PING.
func (n *node) start(b *build) *node {
	n.t.Helper()
	args := []string{"--addr", n.addr, "--dir", n.dir, "--admin-addr", n.admin, "--pprof-addr", n.pprof, "--enable-debug-command", "--debug-clock", frozenAt}
	if b.hasFlag(n.t, "--http-addr") {
		args = append(args, "--http-addr", n.http, "--rules", "testdata/rules.yaml", "--envoy-rules", "testdata/envoy.yaml")
	}
	log, err := os.OpenFile(n.dir+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(n.t, err)
	defer log.Close()
	process, exited := command(b.binary(), append(args, n.flags...)...), make(chan error, 1)
	process.Stdout, process.Stderr = log, log
	must(n.t, process.Start())
	go func() { exited <- process.Wait() }()
	n.build, n.process, n.exited = b, process, exited
	eventually(n.t, n.String()+" answers", func() bool {
		if len(exited) > 0 {
			n.t.Fatalf("%s has exited", n)
		}
		_, err := n.try("PING")
		return err == nil
	})
	return n
}

// stop shuts the node down in order.
func (n *node) stop() {
	n.t.Helper()
	must(n.t, n.process.Process.Signal(syscall.SIGTERM))
	select {
	case err := <-n.exited:
		n.process = nil
		must(n.t, err)
	case <-time.After(patience):
		n.t.Fatalf("%s does not stop", n)
	}
}

// log returns what all processes of the node have logged.
func (n *node) log() string {
	b, _ := os.ReadFile(n.dir + ".log")
	return string(b)
}

// info returns the fields of INFO.
func (n *node) info() map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(n.do("INFO everything").(string)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(25 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(patience); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// deployment is a single server, or the nodes of a cluster.
type deployment []*node

// modes are the ways to run stint with a data directory. They return stopped nodes.
var modes = map[string]func(t *testing.T) deployment{
	"single":  func(t *testing.T) deployment { return deployment{newNode(t, "single")} },
	"strict":  newStrict,
	"cluster": newCluster,
}

func newStrict(t *testing.T) deployment {
	return deployment{newNode(t, "strict", "--durability", "strict", "--decision-timeout", "10s")}
}

func newCluster(t *testing.T) (d deployment) {
	join := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	for i, addr := range join {
		name := fmt.Sprint("n", i+1)
		d = append(d, newNode(t, name, "--node-id", name, "--raft-addr", addr, "--join", strings.Join(join, ","),
			"--bootstrap-expect", "3", "--decision-timeout", "10s"))
	}
	return d
}

// start starts a build on all nodes and waits until they serve.
func (d deployment) start(b *build) deployment {
	for _, n := range d {
		n.start(b)
	}
	d.settle()
	return d
}

func (d deployment) stop() {
	// Followers first: a leader would spend time on a handover.
	leader := slices.IndexFunc(d, (*node).leads)
	for i := range d {
		d[(leader+1+i)%len(d)].stop()
	}
}

func (n *node) leads() bool { return n.info()["raft_state"] == "leader" }

// settle waits until every node reaches the leader and has applied the whole log.
func (d deployment) settle() {
	d[0].t.Helper()
	eventually(d[0].t, fmt.Sprint(d, " serve and agree"), func() bool {
		views := map[[3]string]bool{}
		for _, n := range d {
			_, err := n.try("EXISTS settled")
			if errors.As(err, new(redis.Error)) {
				return false
			}
			must(n.t, err)
			f := n.info()
			views[[3]string{f["raft_leader_id"], f["raft_commit_index"], f["raft_applied_index"]}] = true
		}
		return len(views) == 1
	})
}

// replace restarts one node with another build.
func (d deployment) replace(n *node, b *build) {
	n.stop()
	n.start(b)
	d.settle()
}

// lead makes a node the leader. The transfer is requested through that node, so it crosses versions too.
func (d deployment) lead(n *node) {
	eventually(n.t, n.String()+" leads", func() bool {
		if !n.leads() {
			_, _ = n.try("RAFT TRANSFER " + n.name) // fails during an election
			return false
		}
		d.settle() // accepts any leader, and a busy machine can cause an election
		return n.leads()
	})
}
