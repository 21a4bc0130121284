//go:build unix

package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/client"
)

// duration is how long requests and faults go on.
const duration = 9 * time.Second

// plan is all that a seed decides. The order in which goroutines run is not part of it.
type plan struct {
	seed uint64
	topology
	policies []policy
	schedule []step
	calm     bool // it has only harmless actions
	flooded  bool // it overloads a shard

	staleDenials bool // the nodes have that option

	versions  int  // the number of names that the schedule has for the site's policy
	edited    bool // it changes the configuration
	piecemeal bool // it changes or breaks some of a node's files without the others

	billingYear  // of a run for invoices, which has none of the above but its topology
	electionPlan // of a run for elections, likewise
}

type topology struct {
	shards    []int // the number of nodes of each Raft group; empty: a single node without Raft
	raftLog   string
	syncTime  time.Duration   // of the Raft logs
	tls       bool            // on the Raft ports
	skew      []time.Duration // of each shard's clocks; a move tolerates 100 ms
	rebalance bool            // before the first request
	addsShard bool            // the last one joins during the run
	fail      string          // of the nodes
	watch     bool            // nodes watch their files
	sidecars  []sidecar
	goClients []goClient
}

type sidecar struct {
	fail    string
	follows bool // it has no files; otherwise it keeps the first
}

type goClient struct {
	mode   client.Mode
	borrow bool
}

// policy is an entry of the policies file. Nothing refills during a run, so a key's count is exactly what was charged.
type policy struct {
	name, algorithm string
	limit           int64
	fail            string // "": that of the node
}

// hot is the only policy that lends tokens.
const hot = "hot"

// algorithms has the parameters of each, given the limit.
var algorithms = map[string]string{
	"token-bucket":    "{capacity: %d, rate: 1/30d}",
	"leaky-bucket":    "{capacity: %d, rate: 1/30d}",
	"fixed-window":    "{limit: %d, period: 1d}",
	"sliding-window":  "{limit: %d, period: 1d}",
	"sliding-log":     "{limit: %d, period: 1d}",
	"calendar-window": "{limit: %d, period: month}",
	"concurrency":     "{limit: %d, ttl: 1d}",
}

// keepsCount reports whether a key keeps its count when its limit changes. A bucket keeps the used fraction.
func (p policy) keepsCount() bool { return !strings.HasSuffix(p.algorithm, "bucket") }

// step is something that happens at a time.
type step struct {
	at   time.Duration
	what string
	do   func(*system)
}

// dice draws from a seeded source.
type dice struct{ *rand.Rand }

func newDice(seed, stream uint64) dice { return dice{rand.New(rand.NewPCG(seed, stream))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// between returns a whole number of milliseconds.
func (d dice) between(low, high time.Duration) time.Duration {
	return (low + time.Duration(d.Int64N(int64(high-low)))).Truncate(time.Millisecond)
}

func pick[T any](d dice, from ...T) T { return from[d.IntN(len(from))] }

func newPlan(seed uint64) *plan {
	d := newDice(seed, 0)
	p := &plan{seed: seed, versions: 1}
	modes := []string{"error", "open", "open", "closed", "local"}
	p.shards = pick(d, nil, []int{1}, []int{3}, []int{3}, []int{3}, []int{5}, []int{1, 1}, []int{1, 1, 1}, []int{3, 1}, []int{1, 3}, []int{3, 3})
	p.raftLog, p.tls, p.rebalance, p.fail = pick(d, "wal", "wal", "wal", "bolt"), d.oneIn(8), d.oneIn(2), pick(d, modes...)
	for range p.shards {
		p.skew = append(p.skew, pick(d, -40*time.Millisecond, 0, 40*time.Millisecond))
	}
	for range d.IntN(3) {
		p.sidecars = append(p.sidecars, sidecar{pick(d, modes...), d.oneIn(2)})
	}
	for range d.IntN(3) {
		p.goClients = append(p.goClients, goClient{pick(d, client.Error, client.Open, client.Closed, client.Local), d.oneIn(2)})
	}
	// The first is a fixed window, whose replies tell the time of the decision.
	names := slices.Sorted(maps.Keys(algorithms))
	for i, algorithm := range []string{"fixed-window", pick(d, names...), pick(d, names...)} {
		p.policies = append(p.policies, policy{fmt.Sprint("p", i), algorithm, 20 + d.Int64N(30), pick(d, append(modes, "", "", "")...)})
	}
	p.policies = append(p.policies, policy{hot, "token-bucket", 100 + d.Int64N(100), pick(d, append(modes, "")...)})

	s := &scheduler{plan: p, dice: d, once: map[string]bool{}}
	choices, editChoices := actions, edits
	p.calm = seed%6 == 0
	if p.calm {
		choices, editChoices = harmless, harmlessEdits
	}
	for range d.IntN(9) {
		s.at = d.between(200*time.Millisecond, duration-time.Second)
		for !pick(d, choices...)(s) {
		}
	}
	p.watch = d.oneIn(3)
	for range d.IntN(maxEdits + 1) {
		s.at, p.edited = d.between(200*time.Millisecond, duration-4*time.Second), true // most take seconds
		for !pick(d, editChoices...)(s) {
		}
	}
	planDisks(&scheduler{plan: p, dice: newDice(seed, 1<<32)})
	planLogs(&scheduler{plan: p, dice: newDice(seed, 1<<40)})
	p.planStaleDenials()
	slices.SortStableFunc(p.schedule, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return p
}

func (p *plan) sharded() bool { return len(p.shards) > 1 }

// size returns the number of nodes of a shard.
func (p *plan) size(shard int) int {
	if len(p.shards) == 0 {
		return 1
	}
	return p.shards[shard]
}

func (p *plan) hasStep(beginning string) bool {
	steps := slices.Clone(p.schedule)
	for _, m := range p.monthEnds {
		steps = append(steps, m.schedule...)
	}
	for _, s := range slices.Concat(p.raftSteps, p.lastingSteps) {
		steps = append(steps, step{what: s.what})
	}
	return slices.ContainsFunc(steps, func(s step) bool { return strings.HasPrefix(s.what, beginning) })
}

func (p *plan) stepsClocks() bool { return p.hasStep("step the clock") }

func (p *plan) String() string {
	if len(p.raftSteps) > 0 {
		return p.describeElections()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: nodes of each shard %v, skew %v, Raft log %s, sync %v, TLS %t, rebalanced %t, --fail %s, --watch %t, calm %t\n", p.seed, p.shards, p.skew, p.raftLog, p.syncTime, p.tls, p.rebalance, p.fail, p.watch, p.calm)
	fmt.Fprintf(&b, "sidecars {mode follows} %v, Go clients {mode borrow} %v\npolicies %v\n", p.sidecars, p.goClients, p.policies)
	fmt.Fprintf(&b, "--stale-denials %t\n", p.staleDenials)
	for _, s := range p.schedule {
		fmt.Fprintf(&b, "%8v %s\n", s.at, s.what)
	}
	return b.String() + p.billingYear.String()
}

func (g goClient) String() string { return fmt.Sprintf("{%v %t}", g.mode, g.borrow) }

// scheduler adds the steps of actions to a plan.
type scheduler struct {
	*plan
	dice
	at   time.Duration // of the next step
	once map[string]bool

	longOutages bool // they may outlast every timeout of a client
}

// longOutage is the longest of those.
const longOutage = 22 * time.Second

// then adds a step after a pause.
func (s *scheduler) then(pause time.Duration, do func(*system), format string, args ...any) {
	s.at += pause
	s.schedule = append(s.schedule, step{s.at, fmt.Sprintf(format, args...), do})
}

// first reports whether nothing has claimed this name yet.
func (s *scheduler) first(name string) bool {
	was := s.once[name]
	s.once[name] = true
	return !was
}

// outage is how long a fault lasts: shorter than any timeout, or longer than most.
func (s *scheduler) outage() time.Duration {
	if s.longOutages && !s.oneIn(3) {
		return s.between(6*time.Second, longOutage)
	}
	return s.between(time.Millisecond, pick(s.dice, 100*time.Millisecond, 1500*time.Millisecond, 1500*time.Millisecond, 6*time.Second))
}
