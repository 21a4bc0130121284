//go:build unix

package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// edits are the actions on the configuration. A seed has up to maxEdits beside its other actions.
var edits = []func(*scheduler) bool{
	rollOut, rollOut, rollOut, stallRollout, revertRollout, revertRollout, restartStale, restartOutdated, wipeOutdated,
	editPolicies, breakFile, breakFile, apply, apply, rollback, dropAndRestore, outrunCatalog, outrunCatalog, outrunCatalog,
}

// harmlessEdits are those that restart no node in a calm seed, and always change the three files together.
var harmlessEdits = []func(*scheduler) bool{rollOut, rollOut, stallRollout, revertRollout, apply, rollback, dropAndRestore}

const maxEdits = 4

// nextEdition renames the site's policy or adds another, and raises or lowers the other limits.
func (s *scheduler) nextEdition() edition {
	s.versions++
	return edition{version: s.versions - 1, keeps: pick(s.dice, 0, 0, 1), raise: s.Int64N(5)}
}

// fleet returns all nodes that have state, in a random order.
func (s *scheduler) fleet() (all []*target) {
	for shard := range max(len(s.shards), 1) {
		for i := range s.size(shard) {
			all = append(all, &target{shard: shard, index: i})
		}
	}
	s.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// voters returns those of the first shard, in a random order.
func (s *scheduler) voters() []*target {
	return slices.DeleteFunc(s.fleet(), func(t *target) bool { return t.shard != 0 })
}

// way returns how nodes learn of new files.
func (s *scheduler) way() string {
	switch {
	case !s.calm && s.oneIn(3):
		return "restart"
	case s.watch && !s.oneIn(4):
		return "watch"
	}
	return "reload"
}

// deliver gives nodes an edition, one after another.
func (s *scheduler) deliver(e edition, way string, to ...*target) {
	for _, t := range to {
		s.then(s.between(0, 400*time.Millisecond), func(s *system) {
			if way == "restart" {
				t.in(s).Stop()
			}
			s.edit(t.in(s), e)
			if way == "reload" {
				s.reload(t.in(s))
			}
		}, "give %v the files %v, by %s", t, e, way)
		if way == "restart" {
			s.then(s.between(0, 300*time.Millisecond), t.start, "start it (%v)", t)
		}
	}
}

// underFault often adds a fault that begins about now.
func (s *scheduler) underFault() {
	if at := s.at; !s.calm && s.oneIn(3) {
		s.at += s.between(0, 500*time.Millisecond)
		pick(s.dice, crash, crashAll, powerLoss, isolate, breakLink, slowNetwork, slowNetwork)(s)
		s.at = at
	}
}

func rollOut(s *scheduler) bool {
	s.underFault()
	s.deliver(s.nextEdition(), s.way(), s.fleet()...)
	return true
}

// stallRollout reaches a minority of the voters, and all nodes that have no vote.
func stallRollout(s *scheduler) bool {
	others := slices.DeleteFunc(s.fleet(), func(t *target) bool { return t.shard == 0 })
	reached := append(s.voters()[:s.size(0)/2], others...)
	if len(reached) == 0 {
		return false
	}
	s.deliver(s.nextEdition(), s.way(), reached...)
	return true
}

// revertRollout is `helm rollback`, at any point of a rollout.
func revertRollout(s *scheduler) bool {
	s.underFault()
	way, reached := s.way(), s.fleet()
	reached = reached[:1+s.IntN(len(reached))]
	s.deliver(s.nextEdition(), way, reached...)
	s.at += s.between(0, 2*time.Second)
	s.deliver(edition{}, way, reached...)
	return true
}

// restartStale leaves most voters with the first files, although only one has changed to them. The others restart.
func restartStale(s *scheduler) bool {
	voters := s.voters()
	if len(voters) < 3 {
		return false
	}
	edited, stale := voters[:len(voters)/2+1], voters[len(voters)/2+1:]
	s.deliver(s.nextEdition(), "reload", edited...)
	s.deliver(edition{}, "reload", edited[0])
	for _, t := range stale {
		s.then(s.between(0, 400*time.Millisecond), func(s *system) { t.in(s).Kill() }, "kill the stale %v", t)
		s.then(s.between(0, 300*time.Millisecond), t.start, "start it (%v)", t)
	}
	return true
}

// restartOutdated restarts a node with the first files after a rollout, and makes it the leader.
func restartOutdated(s *scheduler) bool {
	t := s.replica()
	if t == nil {
		return false
	}
	rollOut(s)
	s.deliver(edition{}, "restart", t)
	s.then(s.between(0, time.Second), func(s *system) { s.try(t.in(s), "RAFT", "TRANSFER", t.in(s).Name) }, "make it the leader (%v)", t)
	return true
}

// wipeOutdated replaces a machine after a rollout with one from an old image.
func wipeOutdated(s *scheduler) bool {
	t := s.replica()
	if t == nil || !s.first("members of "+prefix(t.shard)) {
		return false
	}
	rollOut(s)
	s.then(s.between(0, time.Second), func(s *system) { s.wipe(t.in(s)); s.edit(t.in(s), edition{}) }, "%v loses its disk, and gets the first files", t)
	s.then(s.outage(), t.start, "start it empty (%v)", t)
	return true
}

// editPolicies changes the limits in the policies file of every node, whichever edition that has.
func editPolicies(s *scheduler) bool {
	s.piecemeal = true
	raise := 5 + s.Int64N(5)
	for _, t := range s.fleet() {
		s.then(s.between(0, 300*time.Millisecond), func(s *system) {
			e := s.disks[t.in(s)].edition
			e.raise = raise
			s.edit(t.in(s), e)
			s.reload(t.in(s))
		}, "raise the limits of %v by %d", t, raise)
	}
	return true
}

// breakFile damages a file on some nodes, or on all. They may restart with it, and it may be repaired.
func breakFile(s *scheduler) bool {
	s.piecemeal = true
	k, how, reached := pick(s.dice, kinds...), pick(s.dice, slices.Sorted(maps.Keys(damages))...), s.fleet()
	restarts, repaired := s.oneIn(2), s.oneIn(2)
	for _, t := range reached[:1+s.IntN(len(reached))] {
		s.then(s.between(0, 300*time.Millisecond), func(s *system) {
			s.damage(t.in(s), k, how)
			if restarts {
				t.in(s).Kill()
			} else if !s.plan.watch {
				s.reload(t.in(s))
			}
		}, "the %s of %v are %s (killed: %t)", k, t, how, restarts)
		s.then(s.between(0, 300*time.Millisecond), t.start, "start it (%v)", t)
		if at := s.at; repaired {
			s.then(s.outage(), func(s *system) { s.edit(t.in(s), s.disks[t.in(s)].edition); s.reload(t.in(s)) }, "repair its files (%v)", t)
			s.at = at
		}
	}
	return true
}

// apply often races with a second one.
func apply(s *scheduler) bool {
	s.underFault()
	for range pick(s.dice, 1, 1, 2) {
		e, via := s.nextEdition(), s.member()
		s.then(0, func(s *system) { s.change(via.in(s), &e) }, "apply %v through %v", e, via)
	}
	return true
}

func rollback(s *scheduler) bool {
	s.underFault()
	via := s.member()
	s.then(0, func(s *system) { s.change(via.in(s), nil) }, "roll back through %v", via)
	return true
}

// outrunCatalog applies an edition while the leader of the first shard is slow to reach the others, unlike its followers.
func outrunCatalog(s *scheduler) bool {
	if !s.sharded() || !s.rebalance {
		return false
	}
	t, e := &target{leader: true}, s.nextEdition()
	f := pick(s.dice, testnet.Fault{Hold: true}, testnet.Fault{Delay: s.between(20*time.Millisecond, 300*time.Millisecond)})
	set := func(f testnet.Fault) func(*system) {
		return func(s *system) { s.setFaults(t.in(s), s.members().Without(s.voters()...).Names(), f) }
	}
	s.then(0, set(f), "hold the catalog of %v back: %+v", t, f)
	s.then(10*time.Millisecond, func(s *system) { s.change(t.in(s), &e) }, "apply %v there", e)
	s.then(s.outage(), set(testnet.Fault{}), "let it pass (%v)", t)
	return true
}

// dropAndRestore blocks a key of the site and overrides another, drops their policy, and brings it back.
func dropAndRestore(s *scheduler) bool {
	blocked, via := s.keyAt(s.dice, site, s.at+time.Second), s.member()
	if !s.first(fmt.Sprint("overrides of the site ", blocked.number)) { // a second raise could replace the block
		return false
	}
	raised := key{site, byHeader + byDescriptor - blocked.family, blocked.number}
	s.then(0, func(s *system) { s.overrideSite(via.in(s), blocked, raised) }, "block %v and raise the limit of %v through %v", blocked, raised, via)
	e := s.nextEdition()
	e.keeps = 0
	if s.oneIn(2) {
		way, all := s.way(), s.fleet()
		s.deliver(e, way, all...)
		s.deliver(edition{}, way, all...)
		return true
	}
	s.then(s.between(0, 500*time.Millisecond), func(s *system) { s.change(via.in(s), &e) }, "apply %v through %v", e, via)
	s.at += s.between(0, time.Second)
	return rollback(s)
}
