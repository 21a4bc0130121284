//go:build integration && unix

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// configMap is a node's two files: one policy, and a rule that sends all requests to it.
type configMap struct {
	policy string
	limit  int
}

func (m configMap) policies() string {
	return fmt.Sprintf("policies:\n  %s:\n    fixed-window: {limit: %d, period: 1d}\n", m.policy, m.limit)
}

func (m configMap) rules() string {
	return fmt.Sprintf("rules:\n- {name: all, key: 'header:X-User', policy: %s}\n", m.policy)
}

func (m configMap) change() embedded.Change {
	return embedded.Change{Confirmed: true, Files: []embedded.File{
		{Kind: embedded.Policies, Text: []byte(m.policies())}, {Kind: embedded.Rules, Text: []byte(m.rules())},
	}}
}

// Each has a limit of its own, so a response tells which is in force.
var (
	firstMap   = configMap{"api", 1000}
	lowerMap   = configMap{"api", 10}
	renamedMap = configMap{"shop", 3}
)

// adoptionTime is how long files may take to be in force on all nodes, from the deciding reload.
const adoptionTime = 500 * time.Millisecond

// deployment is nodes that each have their own files, and have begun with firstMap.
type deployment struct {
	*harness.Cluster
	shards []harness.Group
	dir    string
	watch  bool
	users  int // that enforce has made up
}

// inDeployment runs f with shards of these sizes, or without any with a single node that has no Raft log.
func inDeployment(t *testing.T, sizes []int, watch bool, f func(t *testing.T, d *deployment, g harness.Group)) {
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) {
		d := &deployment{Cluster: c, dir: testnet.TempDir(t), watch: watch}
		for i, size := range sizes {
			d.shards = append(d.shards, c.AddGroup(string(rune('a'+i)), size))
		}
		if sizes == nil {
			d.shards = []harness.Group{{c.Add("a1")}}
		}
		d.mount(firstMap, c.Nodes...)
		d.start()
		if len(sizes) > 1 {
			c.Eventually("the slots are spread", func() bool {
				progress, _ := c.Nodes[0].Do("SHARDS", "REBALANCE", "TOKEN", "t")
				return harness.Fields(progress)["done"] == int64(1)
			})
		}
		d.enforce(firstMap, 1)
		f(t, d, d.shards[0])
	})
}

// start starts all shards, and connects them.
func (d *deployment) start() {
	for i, g := range d.shards {
		g.Start()
		d.serve(g)
		if i > 0 {
			d.shards[0].AddShard(g)
		}
	}
}

func (d *deployment) serve(g harness.Group) {
	if g[0].Config.Raft.Addr != "" {
		g.AwaitReady()
	}
}

func (d *deployment) write(path, text string) {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		d.T.Fatal(err)
	}
}

// mount replaces both files of each node by the swap of a symlink, as Kubernetes does.
func (d *deployment) mount(m configMap, nodes ...*node) {
	for _, n := range nodes {
		data, err := os.MkdirTemp(d.dir, "data")
		link := filepath.Join(d.dir, n.Name)
		d.write(filepath.Join(data, "policies.yaml"), m.policies())
		d.write(filepath.Join(data, "rules.yaml"), m.rules())
		if err == nil {
			err = os.Symlink(data, link+".new")
		}
		if err == nil {
			err = os.Rename(link+".new", link)
		}
		if err != nil {
			d.T.Fatal(err)
		}
		if c := &n.Config; c.HTTPAddr == "" {
			c.HTTPAddr, c.HTTPHeaders, c.Watch = d.Addr(), []string{"x-ratelimit"}, d.watch
			c.PoliciesFile, c.RulesFile = filepath.Join(link, "policies.yaml"), filepath.Join(link, "rules.yaml")
		}
	}
}

func (d *deployment) reload(m configMap, nodes ...*node) {
	d.T.Helper()
	for _, n := range nodes {
		d.mount(m, n)
		if err := n.Server().Reload(d.T.Context()); err != nil {
			d.T.Fatalf("%s: %v", n.Name, err)
		}
	}
}

func (d *deployment) restart(m configMap, nodes ...*node) {
	for _, n := range nodes {
		n.Stop()
		d.mount(m, n)
		n.Start()
		d.serve(harness.Group{n})
	}
}

// lead makes a node the leader of the first shard.
func (d *deployment) lead(n *node) {
	d.Eventually(n.Name+" leads", func() bool {
		_, _ = n.Do("RAFT", "TRANSFER", n.Name)
		return d.shards[0].Leader() == n
	})
	d.serve(d.shards[0])
}

func (d *deployment) apply(via *node, c embedded.Change) {
	d.T.Helper()
	if r, err := via.Server().Apply(d.T.Context(), c); err != nil || r.Revision == 0 {
		d.T.Fatalf("%+v, %v", r, err)
	}
}

// check returns the status and the limit of a user's request, such as "200 1000".
func (d *deployment) check(n *node, user string) string {
	web := http.Client{Transport: &http.Transport{DialContext: d.Dialer(harness.Operator), DisableKeepAlives: true}}
	req, _ := http.NewRequest(http.MethodGet, "http://"+n.Config.HTTPAddr+"/check", nil)
	req.Header.Set("X-User", user)
	resp, err := web.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", resp.Header.Get("X-Ratelimit-Limit")))
}

func (d *deployment) running() harness.Group {
	return slices.DeleteFunc(slices.Concat(d.shards...), func(n *node) bool { return !n.Running() })
}

// enforce gives the nodes the time for an adoption. Then all must decide by these files, and have so many revisions.
func (d *deployment) enforce(m configMap, revisions int) {
	d.T.Helper()
	during(adoptionTime)
	for _, n := range d.running() {
		d.users++
		if got, want := d.check(n, fmt.Sprint("user", d.users)), fmt.Sprint("200 ", m.limit); got != want {
			d.T.Fatalf("%s responds %q, want %q", n.Name, got, want)
		}
		if all, err := n.Server().Revisions(d.T.Context()); len(all) != revisions {
			d.T.Fatalf("%s has %+v, %v: want %d revisions", n.Name, all, err, revisions)
		}
	}
}

// mallory are users that are blocked together: with shards, some are on each.
var mallory = []string{"m1", "m2", "m3", "m4"}

func (d *deployment) block(m configMap) {
	for _, user := range mallory {
		d.running()[0].Must("OVERRIDE", "SET", m.policy, "header:X-User="+user, "BLOCK")
	}
}

func (d *deployment) stillBlocks() {
	d.T.Helper()
	for _, n := range d.running() {
		for _, user := range mallory {
			if got := d.check(n, user); !strings.HasPrefix(got, "429") {
				d.T.Errorf("%s responds %q to %s, who is blocked", n.Name, got, user)
			}
		}
	}
}
