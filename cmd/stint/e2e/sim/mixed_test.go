//go:build unix

package sim

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// This file has the traffic for the failure rule: requests with two limits in different failure modes. Each series of
// them has new keys and stays with one node and one front end. failurerule_test.go judges the responses.

// mixedLimit is small, so that one series exhausts it. No edit changes it.
const mixedLimit = 6

// Each of these policies is named after its failure mode.
var (
	failClosed = policy{"fail-closed", "fixed-window", mixedLimit, "closed"}
	failLocal  = policy{"fail-local", "fixed-window", mixedLimit, "local"}
	failOpen   = policy{"fail-open", "fixed-window", mixedLimit, "open"}
	failError  = policy{"fail-error", "fixed-window", mixedLimit, "error"}

	// From the strictest answer down, because X-RateLimit-Mode names the mode of the first rule that has failed.
	mixedPolicies = []policy{failClosed, failLocal, failOpen, failError}

	// The first two decide between a denial and an error, so they are drawn twice as often.
	modePairs = [][2]policy{
		{failClosed, failError}, {failLocal, failError}, {failClosed, failOpen},
		{failClosed, failLocal}, {failLocal, failOpen}, {failOpen, failError},
	}
)

func (p policy) isMixed() bool { return slices.Contains(mixedPolicies, p) }

// isDefaultMode reports whether every node has a failure mode as its --fail, so that a policy need not name it.
func (p *plan) isDefaultMode(mode string) bool {
	return p.fail == mode && !slices.ContainsFunc(p.sidecars, func(s sidecar) bool { return s.fail != mode })
}

// series is a request that is sent once, and then in a burst if it may have run without a decision.
type series struct {
	via     *frontEnd
	node    *harness.Node
	machine string
	keys    []key
	cost    int64
}

// burstSize is enough, at a cost of 2, to exceed a limit and a local share of it together.
const burstSize = 6

func (s *system) newSeries(d dice, via *frontEnd, n *harness.Node, pair [2]policy) series {
	form, number := byHeader, int(s.seriesCount.Add(1))
	if via == viaRule[byDescriptor] {
		form = byDescriptor
	}
	keys := []key{{pair[0], form, number}, {pair[1], form, number}}
	if d.oneIn(2) {
		slices.Reverse(keys)
	}
	return series{via: via, node: n, machine: pick(d, "app1", "app2", "roamer"), keys: keys, cost: pick[int64](d, 1, 2, 2)}
}

// startMixedTraffic begins series throughout the run, and one just after each step, when replies get lost.
func (s *system) startMixedTraffic() {
	var times []time.Duration
	for at := time.Duration(0); at < duration; at += 500 * time.Millisecond {
		times = append(times, at)
	}
	for _, step := range s.plan.schedule {
		times = append(times, step.at+time.Millisecond)
	}
	d, nodes := newDice(s.plan.seed, 3), append(s.members(), s.sidecars...)
	for _, at := range times {
		pair := pick(d, slices.Concat(modePairs, modePairs[:2])...)
		next := s.newSeries(d, pick(d, mixedFrontEnds...), pick(d, nodes...), pair)
		s.operators.Go(func() {
			<-time.After(at - s.history.now())
			s.sendSeries(next)
		})
	}
}

// sendSeries sends its burst at once, because each request may wait for the decision timeout, and most outages are short.
func (s *system) sendSeries(of series) {
	send := func() *request {
		<-time.After(time.Duration(s.lullUntil.Load()) - s.history.now())
		c := s.newCaller(of.machine, of.node)
		defer c.close()
		r := &request{via: of.via, node: of.node, keys: of.keys, cost: of.cost}
		c.send(r)
		return r
	}
	first := send()
	passesUndecided := first.errorReply || (first.allowed && !first.decided())
	if !passesUndecided {
		return
	}
	for range burstSize {
		s.operators.Go(func() { send() })
	}
}

// standing is what the test's own actions may have done to the nodes that answer a request.
type standing struct {
	interrupted bool // it has started within shareLife before the response, so its local share may be a new one
	uninformed  bool // it may not know the policies or the rules yet, and so applies --fail
	excluded    bool // it may be no part of the deployment, and so replies errors
}

// standingOf is called after the response. A sidecar passes on what the nodes of the first shard answer.
func (s *system) standingOf(n *harness.Node) (of standing) {
	if s.recovered {
		return standing{}
	}
	restarted := func(n *harness.Node) bool { return !n.RunningSince(s.history.start) }
	answering := harness.Group{n}
	if isSidecar(n) {
		answering = append(answering, s.shards[0]...)
	}
	of.interrupted = slices.ContainsFunc(answering, func(n *harness.Node) bool {
		return restarted(n) && n.Running() && !n.RunningSince(time.Now().Add(-shareLife))
	})
	// A member has them in its files, unless those are broken.
	of.uninformed = (isSidecar(n) && restarted(n)) || (s.plan.piecemeal && slices.ContainsFunc(answering, restarted))
	awaitsShard := s.plan.addsShard && slices.Contains(s.shards[len(s.shards)-1], n)
	of.excluded = awaitsShard || s.history.mayHaveLeft(n)
	return of
}
