//go:build (integration || packages) && unix && !race

package conformance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// The failure table sends requests with two limits while a failure affects one or both. A cell is a failure, a
// placement, an ordered pair of failure modes, a front end, and whether that is a sidecar's. It must get the outcomes
// and the charges of the model.

const (
	shares          = 3 // nodes or sidecars that share a limit in mode local
	requestsPerCell = 7 // one more than the larger limit
	keyMark         = "cell-"
)

var (
	limitSizes = [2]int{3, 6}
	failModes  = []string{"error", "open", "closed", "local", ""} // "": the policy has no FAIL
)

// pair is the FAIL of the two policies.
type pair [2]string

func pairsOf(fails ...string) (all []pair) {
	for _, first := range fails {
		for _, second := range fails {
			all = append(all, pair{first, second})
		}
	}
	return all
}

// everyPair is every pair of modes under the default of --fail, which is error.
var everyPair = pairsOf("", "open", "closed", "local")

// chargedInVain are pairs under which a request can be charged although it ends in an error, or in a denial.
var chargedInVain = []pair{{"", ""}, {"closed", ""}}

// placement says which of the two limits a failure affects, and where their keys are.
type placement struct {
	name     string
	affected [2]bool
	tags     [2]string
}

var bothAffected = []placement{{name: "both limits", affected: [2]bool{true, true}}}

// fault is a failure on a topology. Its cells share one deployment.
type fault struct {
	name       string
	failure    failure
	on         topology
	placements []placement
	begin, end func(*deployment)
	// atSidecar, if set, injects the failure anew around each request. It affects only the sidecar, one cell at a time.
	atSidecar func(sidecar *route, send func())
}

var newKeys = []placement{
	{name: "first key new", affected: [2]bool{true, false}},
	{name: "second key new", affected: [2]bool{false, true}},
	{name: "both keys new", affected: [2]bool{true, true}},
}

// The entry node has the tag {a}, and the first shard has {b}.
var lostKeys = []placement{
	{name: "first key lost", affected: [2]bool{true, false}, tags: [2]string{"{c}", "{b}"}},
	{name: "second key lost", affected: [2]bool{false, true}, tags: [2]string{"{a}", "{c}"}},
	{name: "both keys lost", affected: [2]bool{true, true}, tags: [2]string{"{c}", "{g}"}},
	{name: "one slot lost", affected: [2]bool{true, true}, tags: [2]string{"{c}", "{c}"}},
}

var faults = []fault{
	fullMemory: {
		name: "full memory", failure: fullMemory, on: topology{size: 1}, placements: newKeys,
		begin: (*deployment).fillMemory, end: (*deployment).freeMemory,
	},
	noQuorum: {
		name: "no quorum", failure: noQuorum, on: topology{size: shares}, placements: bothAffected,
		begin: (*deployment).loseQuorum, end: (*deployment).startKilled,
	},
	lostReply: {
		name: "lost reply", failure: lostReply, on: topology{size: shares, lossy: true}, placements: bothAffected,
		begin: (*deployment).loseReplies, end: (*deployment).keepReplies,
	},
	lostShard: {
		name: "lost shard", failure: lostShard, on: topology{size: shares, sharded: true}, placements: lostKeys,
		begin: (*deployment).loseShard, end: (*deployment).startKilled,
	},
}

func TestFailureRule(t *testing.T) {
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) { f.run(t, "error", everyPair, pairFrontEnds) })
	}
}

// pairCell is a cell of the failure table.
type pairCell struct {
	pairFrontEnd
	placement
	failure failure
	fails   pair
	route   *route
	id      int
	got     []outcome
	app     instance // if the front end starts one for each cell
}

func (c *pairCell) String() string {
	return fmt.Sprintf("%s, %s+%s, %s of the %s", c.placement.name, cmp.Or(c.fails[0], "unset"), cmp.Or(c.fails[1], "unset"), c.pairFrontEnd.name, c.route.name)
}

// route is a node that front ends are reached at.
type route struct {
	*client
	name   string
	d      *deployment
	node   *harness.Node
	around func(sidecar *route, send func()) // see fault.atSidecar
}

// exchange runs a function that sends requests and reads their replies.
func (r *route) exchange(send func()) {
	if r.around == nil {
		send()
	} else {
		r.around(r, send)
	}
}

func policyName(index int, fail string) string {
	return []string{"first-", "second-"}[index] + cmp.Or(fail, "unset")
}

// checks returns the limits of a request. With full memory, an affected limit has a new key each time.
func (c *pairCell) checks(request int) (both [2]check) {
	for i := range both {
		both[i] = check{Policy: policyName(i, c.fails[i]), Key: fmt.Sprint(c.tags[i], keyMark, c.id)}
		if c.failure == fullMemory && c.affected[i] {
			both[i].Key += fmt.Sprint(fresh, request)
		}
	}
	return both
}

// counters returns all counters of one limit, as commands name them.
func (c *pairCell) counters(index int) (all []check) {
	for request := range requestsPerCell {
		k := c.checks(request)[index]
		if c.keyPrefix != nil {
			k.Key = c.keyPrefix(k.Policy) + k.Key
		}
		all = append(all, k)
	}
	return slices.Compact(all)
}

// chargedBefore returns what a limit is charged before the failure: once, if its key must have its memory by then.
func (c *pairCell) chargedBefore(index int) int {
	if c.failure == fullMemory && !c.affected[index] {
		return 1
	}
	return 0
}

// want returns the model's outcomes, and its charges at the end.
func (c *pairCell) want(serverFail string) (outcomes []outcome, charged [2]int) {
	m := model{behaviour: c.behaviour, failure: c.failure, serverFail: serverFail, oneSlot: c.tags[0] != "" && c.tags[0] == c.tags[1]}
	if c.byPolicy {
		m.failsOpen = !closesInClient(c.fails, serverFail)
	}
	for i := range m.limits {
		m.limits[i] = modelLimit{fail: c.fails[i], affected: c.affected[i], size: limitSizes[i], charged: c.chargedBefore(i)}
	}
	for range requestsPerCell {
		outcomes = append(outcomes, m.request())
	}
	return outcomes, [2]int{m.limits[0].charged, m.limits[1].charged}
}

// accepts reports whether an outcome may stand where the model has another. A sidecar says that a whole batch may be
// charged once its upstream has answered a part of it, even if that was by a lost shard's failure mode.
func (c *pairCell) accepts(got, want outcome) bool {
	cautious := c.batched && c.failure == lostShard && c.route.node != c.route.d.entry
	if c.byPolicy && want == failed {
		return is503(got)
	}
	return got == want || (cautious && got == failedUnsure && want == failed)
}

// is503 covers both forms of the middleware's own 503: Go's is a denial in mode closed, and that of the packages an error.
func is503(o outcome) bool { return o == failed || o == deniedClosed }

// pairFiles has a policy for each limit and mode. A gateway selects two by its host, and Envoy by its descriptors.
func pairFiles() files {
	var f files
	var descriptors []string
	for i, size := range limitSizes {
		for _, fail := range failModes {
			name := policyName(i, fail)
			f.policies = append(f.policies, fmt.Sprintf("%s: {fixed-window: {limit: %d, period: 1d}%s}", name, size, optional(", fail: ", fail)))
			descriptors = append(descriptors, fmt.Sprintf("{key: %s, policy: %[1]s}", name))
		}
	}
	for _, fails := range pairsOf(failModes...) {
		names := []string{policyName(0, fails[0]), policyName(1, fails[1])}
		for _, name := range names {
			f.rules = append(f.rules, fmt.Sprintf("{match: {host: %s}, policy: %s, key: 'header:%s'}", strings.Join(names, "."), name, keyHeader(name)))
		}
	}
	f.domains = map[string]string{"pairs": strings.Join(descriptors, ", ")}
	return f
}

func (f fault) cells(routes []*route, pairs []pair, frontEnds []pairFrontEnd) (all []*pairCell) {
	for _, p := range f.placements {
		for _, fails := range pairs {
			for _, r := range routes {
				for _, frontEnd := range frontEnds {
					if frontEnd.pairs == nil || slices.Contains(frontEnd.pairs, fails) {
						all = append(all, &pairCell{pairFrontEnd: frontEnd, placement: p, failure: f.failure, fails: fails, route: r, id: len(all)})
					}
				}
			}
		}
	}
	return all
}

// run runs the cells of some front ends under the server's --fail.
func (f fault) run(t *testing.T, serverFail string, pairs []pair, frontEnds []pairFrontEnd) {
	f.on.deploy(t, pairFiles(), serverFail, func(t *testing.T, d *deployment) {
		routes := []*route{{client: d.client, name: "node", d: d, node: d.entry}, d.addSidecar()}
		if f.atSidecar != nil {
			routes = routes[1:]
			routes[0].around = f.atSidecar
		}
		for _, r := range routes {
			for _, frontEnd := range frontEnds {
				if frontEnd.prepare != nil {
					frontEnd.prepare(r)
				}
			}
		}
		cells := f.cells(routes, pairs, frontEnds)
		for _, c := range cells {
			if c.prepareCell != nil {
				c.prepareCell(c)
			}
		}
		d.chargeKnownKeys(cells)
		f.begin(d)
		eachBy(f.concurrency(), cells, func(c *pairCell) { c.got = c.send(c) })
		f.end(d)
		for _, c := range cells {
			if want, _ := c.want(serverFail); !slices.EqualFunc(c.got, want, c.accepts) {
				t.Errorf("%s: got %v, want %v", c, c.got, want)
			}
		}
		d.checkCharges(cells, serverFail)
	})
}

// realTimeWorkers is how many cells run at once against real processes. The cells share a few slots, so shards commit
// their requests one by one. With hundreds in a pipeline, a busy machine needs more than the second after which a
// client gives its connection up, and that is another failure than the cell's.
const realTimeWorkers = 24

// concurrency returns how many cells run at once.
func (f fault) concurrency() int {
	switch {
	case f.atSidecar != nil:
		return 1
	case f.on.process:
		return realTimeWorkers
	}
	return workers
}

// addSidecar starts a sidecar of the entry node, and waits until it knows the policies and the rules.
func (d *deployment) addSidecar() *route {
	n := d.cluster.AddSidecar("sidecar", harness.Group{d.entry})
	cfg, upstream := &n.Config, &d.entry.Config
	cfg.HTTPAddr, cfg.Fail, cfg.Upstream.Sidecars = d.cluster.Addr(), upstream.Fail, shares
	n.Start()
	r := &route{client: connect(d.t, d.cluster, n), name: "sidecar", d: d, node: n}
	d.cluster.Eventually("the sidecar has the rules", func() bool { // they come with the policies
		return r.gatewayCheck("no-rule", "", "") == "200" && r.envoy("pairs", 0, descriptor("no-rule", "k")) == "OK"
	})
	return r
}

// pipeline sends commands that must succeed to the entry node.
func (d *deployment) pipeline(commands [][]string) (replies []any) {
	conn := d.cluster.Conn(harness.Operator, d.entry.Addr())
	defer conn.Close()
	for some := range slices.Chunk(commands, 500) {
		must(d.t, conn.Send(testnet.Patience, some...))
		received, err := conn.Receive(len(some))
		must(d.t, err)
		replies = append(replies, received...)
	}
	for i, reply := range replies {
		if err, ok := reply.(harness.ReplyError); ok {
			d.t.Fatalf("%q: %v", commands[i], err)
		}
	}
	return replies
}

func (d *deployment) chargeKnownKeys(cells []*pairCell) {
	var commands [][]string
	for _, c := range cells {
		for i := range limitSizes {
			if c.chargedBefore(i) > 0 {
				k := c.counters(i)[0]
				commands = append(commands, []string{"LIMIT", k.Policy, k.Key})
			}
		}
	}
	d.pipeline(commands)
}

// readCharges returns what the store has counted for each limit of each cell.
func (d *deployment) readCharges(cells []*pairCell) map[*pairCell][2]int {
	var commands [][]string
	for _, c := range cells {
		for _, k := range slices.Concat(c.counters(0), c.counters(1)) {
			commands = append(commands, []string{"LIMIT", k.Policy, k.Key, "0", "PEEK"})
		}
	}
	replies, charges := d.pipeline(commands), map[*pairCell][2]int{}
	for _, c := range cells {
		var sums [2]int
		for i := range sums {
			for range c.counters(i) {
				row := replies[0].([]any)
				if row[5] != "ok" {
					d.t.Fatalf("%s: the store has not decided a PEEK: %v", c, row)
				}
				sums[i] += int(row[1].(int64) - row[2].(int64))
				replies = replies[1:]
			}
		}
		charges[c] = sums
	}
	return charges
}

// cancelPatience is how long clients get to cancel in the background after a failure has ended.
const cancelPatience = 15 * time.Second

func (d *deployment) checkCharges(cells []*pairCell, serverFail string) {
	charges := d.readCharges(cells)
	isRight := func(c *pairCell) bool {
		_, want := c.want(serverFail)
		return charges[c] == want
	}
	testnet.Await(cancelPatience, func() bool {
		cancelling := slices.DeleteFunc(slices.Clone(cells), func(c *pairCell) bool { return !c.cancels || isRight(c) })
		maps.Copy(charges, d.readCharges(cancelling))
		return len(cancelling) == 0
	})
	for _, c := range cells {
		if _, want := c.want(serverFail); !isRight(c) {
			d.t.Errorf("%s: charged %v, want %v", c, charges[c], want)
		}
	}
}

func (d *deployment) freeMemory() { d.setMaxMemory("0") }

func (d *deployment) loseReplies() { d.proxies[d.nodes.AwaitLeader()].losing.Store(true) }

func (d *deployment) keepReplies() {
	for _, p := range d.proxies {
		p.losing.Store(false)
	}
	d.awaitPolicies()
}

// loseShard kills the shard of the hash tags {c} and {g}, and returns when the entry node no longer waits for it.
func (d *deployment) loseShard() {
	d.nodes[1].Kill()
	d.awaitClusterDown("{c}")
}

func (d *deployment) startKilled() {
	d.nodes.Start()
	d.awaitPolicies()
}
