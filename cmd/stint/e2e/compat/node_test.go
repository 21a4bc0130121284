//go:build compat && unix

package compat

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// frozenAt stops every server's clock (2020-06-15 12:00 UTC), so replies depend only on the requests.
const frozenAt = "1592222400000000000"

// noRules are flags that leave a node without the files of rules.
var noRules = []string{"--rules=", "--envoy-rules="}

// node is a data directory and addresses, which one build after another serves.
type node struct {
	t     *testing.T
	name  string
	dir   string
	flags []string

	withoutRules bool   // it gets no files of rules
	clock        string // at which it starts, in place of frozenAt

	addr, http, admin, pprof string

	build     *build
	processes []*harness.Process // the last one may be running
}

func newNode(t *testing.T, name string, flags ...string) *node {
	n := &node{
		t: t, name: name, dir: filepath.Join(testnet.TempDir(t), "data"), flags: flags,
		addr: testnet.Addr(t), http: testnet.Addr(t), admin: testnet.Addr(t), pprof: testnet.Addr(t),
	}
	t.Cleanup(func() {
		if log := n.log(); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", n.name, log[max(0, len(log)-1500):])
		}
	})
	return n
}

func (n *node) String() string { return n.name + " (" + n.build.name + ")" }

// start starts a build on the node's directory and waits until it answers PING.
func (n *node) start(b *build) *node {
	n.t.Helper()
	args := []string{"--addr", n.addr, "--admin-addr", n.admin, "--pprof-addr", n.pprof}
	if !slices.Contains(n.flags, "--upstream") { // a sidecar has neither state nor a clock of its own
		args = append(args, "--dir", n.dir, "--enable-debug-command", "--debug-clock", cmp.Or(n.clock, frozenAt))
	}
	if b.hasFlag(n.t, "--http-addr") {
		args = append(args, "--http-addr", n.http)
		if !n.withoutRules {
			args = append(args, "--rules", "testdata/rules.yaml", "--envoy-rules", "testdata/envoy.yaml")
		}
	}
	args = harness.WithEventLoops(append(args, n.flags...)...)
	n.build, n.processes = b, append(n.processes, harness.Launch(n.t, b.command(args...)))
	testnet.Eventually(n.t, n.String()+" answers", func() bool {
		if !n.process().Running() {
			n.t.Fatalf("%s has exited", n)
		}
		_, err := n.try("PING")
		return err == nil
	})
	return n
}

func (n *node) process() *harness.Process { return n.processes[len(n.processes)-1] }

// stop shuts the node down in order.
func (n *node) stop() {
	n.t.Helper()
	n.process().Stop()
}

// kill ends the node as a crash does.
func (n *node) kill() { n.process().Kill() }

// log returns what all processes of the node have logged.
func (n *node) log() (all string) {
	for _, p := range n.processes {
		all += p.Log()
	}
	return all
}

// awaitLog waits until one of the node's processes has logged a text.
func (n *node) awaitLog(text string) {
	n.t.Helper()
	testnet.Eventually(n.t, fmt.Sprintf("%s logs %q", n, text), func() bool { return strings.Contains(n.log(), text) })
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

func newCluster(t *testing.T) deployment { return newClusterOf(t, 3) }

func newClusterOf(t *testing.T, size int) (d deployment) {
	var join []string
	for range size {
		join = append(join, testnet.Addr(t))
	}
	for i, addr := range join {
		name := fmt.Sprint("n", i+1)
		d = append(d, newNode(t, name, "--node-id", name, "--raft-addr", addr, "--join", strings.Join(join, ","),
			"--bootstrap-expect", fmt.Sprint(size), "--decision-timeout", "10s"))
	}
	return d
}

// start starts a build on all nodes and waits until they serve.
func (d deployment) start(b *build) deployment {
	for _, n := range d {
		n.start(b)
	}
	d.awaitConvergence()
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

// isReady asks /readyz. A new follower forwards commands before it is ready, but applies no rules yet.
func (n *node) isReady() bool {
	resp, _ := n.request(n.admin+"/readyz", "")
	return resp.StatusCode == http.StatusOK
}

// awaitConvergence waits until every node reaches the leader, is ready, and has applied the whole log.
func (d deployment) awaitConvergence() {
	d[0].t.Helper()
	testnet.Eventually(d[0].t, fmt.Sprint(d, " serve and agree"), func() bool {
		views := map[[3]string]bool{}
		for _, n := range d {
			_, err := n.try("EXISTS settled")
			if errors.As(err, new(redis.Error)) {
				return false
			}
			must(n.t, err)
			if !n.isReady() {
				return false
			}
			f := n.info()
			views[[3]string{f["raft_leader_id"], f["raft_commit_index"], f["raft_applied_index"]}] = true
		}
		return len(views) == 1
	})
}

// upgradeAtOnce stops all nodes, and then starts them with the current build.
func (d deployment) upgradeAtOnce() deployment {
	d.stop()
	return d.start(current)
}

// replace restarts one node with another build.
func (d deployment) replace(n *node, b *build) {
	n.stop()
	n.start(b)
	d.awaitConvergence()
}

// lead makes a node the leader. The transfer is requested through that node, so it crosses versions too.
func (d deployment) lead(n *node) {
	testnet.Eventually(n.t, n.String()+" leads", func() bool {
		if !n.leads() {
			_, _ = n.try("RAFT TRANSFER " + n.name) // fails during an election
			return false
		}
		d.awaitConvergence() // accepts any leader, and a busy machine can cause an election
		return n.leads()
	})
}
