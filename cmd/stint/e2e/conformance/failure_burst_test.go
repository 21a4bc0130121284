//go:build (integration || packages) && unix && !race

package conformance

import (
	"maps"
	"sync"
	"testing"
	"time"

	stint "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// Concurrent requests of a Go client share pipelines. There, a lost shard's error is INDETERMINATE as soon as another
// request may have been applied, and that must not keep a limit on a live shard from counting.
func TestFailureRuleInABurstWithALostShard(t *testing.T) {
	faults[lostShard].on.deploy(t, pairFiles(), "error", func(t *testing.T, d *deployment) {
		apps := map[string]goInstance{
			"default":     d.newGoInstance(stint.Options{}),
			"Policy-once": d.newGoInstance(stint.Options{Mode: stint.Policy, Retry: -1}),
			"Open-once":   d.newGoInstance(stint.Options{Mode: stint.Open, Retry: -1}),
		}
		d.loseShard()
		d.cluster.SetFault("client", d.entry.Name, testnet.Fault{Delay: time.Millisecond}) // so that the requests overlap
		for name, app := range apps {
			d.checkBurst(app, name+"-first")
			d.checkBurst(app, name+"-next") // the errors of the first must open no circuit breaker
			time.Sleep(3 * time.Second)     // the time is virtual
			d.checkBurst(app, name+"-later")
		}

		var names []string // enough for the key of require to be on every shard
		for _, fail := range failModes {
			names = append(names, policyName(0, fail), policyName(1, fail))
		}
		if got := apps["default"].requirePolicies(names...); got != raisesNothing {
			t.Errorf("require raises %s, want %s", got, raisesNothing)
		}
	})
}

// checkBurst sends requests of several kinds, all at once.
func (d *deployment) checkBurst(app goInstance, key string) {
	const perKind = 32
	type counts map[outcome]int
	live := func(prefix string) check { return check{Policy: policyName(0, ""), Key: prefix + key} }
	lost := func(fail string) check { return check{Policy: policyName(1, fail), Key: "{c}" + key} }
	limited := counts{passed: limitSizes[0], denied: perKind - limitSizes[0]}
	kinds := []struct {
		limits    []check
		want, got counts
	}{
		{limits: []check{live("{a}alone-")}, want: limited},
		{limits: []check{live("{b}alone-")}, want: limited},
		{limits: []check{live("{a}unset-"), lost("")}, want: limited},
		{limits: []check{lost(""), live("{b}unset-")}, want: limited},
		{limits: []check{live("{b}open-"), lost("open")}, want: limited},
		{limits: []check{live("{a}closed-"), lost("closed")}, want: counts{deniedClosed: perKind}},
		{limits: []check{lost("closed")}, want: counts{deniedClosed: perKind}},
		{limits: []check{lost("")}, want: counts{passed: perKind}},
	}
	for i := range kinds {
		kinds[i].got = counts{}
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for range perKind {
		for _, kind := range kinds {
			all.Go(func() {
				o := app.sendLimits(kind.limits...)
				mu.Lock()
				defer mu.Unlock()
				kind.got[o]++
			})
		}
	}
	all.Wait()
	for _, kind := range kinds {
		if !maps.Equal(kind.got, kind.want) {
			d.t.Errorf("%v: got %v, want %v", kind.limits, kind.got, kind.want)
		}
	}
}
