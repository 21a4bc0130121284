package engine

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// plainSubject is a keyspace that decides directly, and sweeps now and then.
type plainSubject struct{ ks *Keyspace }

func (s *plainSubject) run(now int64, commands []asking) string {
	tx := s.ks.Begin(now)
	defer tx.End()
	return runAll(tx, commands)
}

func (s *plainSubject) end(_ testing.TB, now int64, rng *rand.Rand) error {
	s.ks.Advance(now)
	for rng.IntN(3) == 0 && s.ks.Sweep(8) {
	}
	return nil
}

// succeed gives next what a process knows of its own and no file holds: the refusals that
// may lead to a ban. For that their keys must have the same hashes.
func succeed(old, next *Keyspace) {
	for i := range old.stripes {
		next.stripes[i].strikes, old.stripes[i].strikes = old.stripes[i].strikes, nil
	}
}

// twin is an empty keyspace with the hashes and stripes of another.
func twin(t testing.TB, ks *Keyspace) *Keyspace {
	next := newKeyspace(t, Options{Shards: len(ks.stripes), Track: ks.track})
	next.seed = ks.seed
	return next
}

// restarted is a keyspace that is saved, by cuts and now and then a dump that begun earlier,
// and restored in the middle of things.
type restarted struct {
	plainSubject
	base, deltas [][]byte // what a file holds

	dump         *Dump
	fresh, since [][]byte // what the next file will
	dumped       bool
}

func newRestarted(t testing.TB) *restarted {
	return &restarted{plainSubject: plainSubject{newKeyspace(t, Options{Shards: 4, Track: true})}}
}

func (s *restarted) end(t testing.TB, now int64, rng *rand.Rand) error {
	if err := s.plainSubject.end(t, now, rng); err != nil {
		return err
	}
	switch rng.IntN(4) {
	case 0:
		if s.dump == nil {
			s.dump, s.fresh, s.since, s.dumped = s.ks.Dump(), nil, nil, false
		}
	case 1, 2:
		for more := s.dump != nil && !s.dumped; more && rng.IntN(8) > 0; {
			var chunk []byte
			chunk, more = s.dump.Append(nil, 1)
			s.fresh, s.dumped = append(s.fresh, chunk), !more
		}
	default:
		c := s.ks.Cut()
		chunks := drain(c, 1+rng.IntN(200))
		s.deltas, s.since = append(s.deltas, chunks...), append(s.since, chunks...)
		if s.dumped {
			s.base, s.deltas, s.dump, s.dumped = s.fresh, s.since, nil, false
		}
		if rng.IntN(2) == 0 {
			next := twin(t, s.ks)
			next.Advance(c.Latest())
			for _, chunk := range append(append([][]byte{}, s.base...), s.deltas...) {
				if err := next.Load(chunk); err != nil {
					return err
				}
			}
			succeed(s.ks, next)
			s.ks, s.dump, s.dumped = next, nil, false
		}
	}
	return nil
}

// replicas are a leader that holds back what it decides, and one that applies it too. They
// sweep when they like, change places, and one begins anew from a view of the other.
type replicas struct {
	leader, other *Keyspace
	o             *Overlay
}

func newReplicas(t testing.TB) *replicas {
	r := &replicas{leader: newKeyspace(t, Options{Shards: 4, Track: true})}
	r.other, r.o = twin(t, r.leader), r.leader.NewOverlay()
	return r
}

func (r *replicas) run(now int64, commands []asking) string {
	return undoAndRun(r.o.Begin(now), commands)
}

func (r *replicas) end(t testing.TB, now int64, rng *rand.Rand) error {
	effects := r.o.Append(nil)
	if len(effects) > r.o.Size() {
		return fmt.Errorf("the effects have %d bytes, more than the %d that Size said", len(effects), r.o.Size())
	}
	for _, ks := range []*Keyspace{r.leader, r.other} {
		if err := ks.Apply(now, effects); err != nil {
			return err
		}
		for rng.IntN(3) == 0 && ks.Sweep(8) {
		}
	}
	r.o.AddCounts()
	if a, b := hashOfState(t, r.leader), hashOfState(t, r.other); a != b {
		return fmt.Errorf("the leader's state has hash %x, the other's %x", a, b)
	}
	switch rng.IntN(5) {
	case 0:
		succeed(r.leader, r.other)
		r.leader, r.other = r.other, r.leader
		r.o = r.leader.NewOverlay()
	case 1:
		f := freeze(t, r.leader)
		next := twin(t, r.leader)
		next.Advance(f.Latest())
		for more := true; more; {
			var chunk []byte
			chunk, more = f.Append(nil, 100)
			if err := next.Load(chunk); err != nil {
				return err
			}
		}
		r.other = next
	}
	return nil
}

// undoAndRun runs commands, and before each of them all that are left, in vain. It does both within
// other Savepoints too.
func undoAndRun(tx *Tx, commands []asking) (wrong string) {
	run := func(commands []asking, keep bool) {
		if wrong == "" {
			tx.Savepoint(func() bool { wrong = runAll(tx, commands); return keep })
		}
	}
	for i := range commands {
		run(commands[i:], false)
		tx.Savepoint(func() bool {
			run(commands[i:i+1], true)
			run(commands[i+1:], true)
			return false
		})
		tx.Savepoint(func() bool {
			run(commands[i:], false)
			run(commands[i:i+1], true)
			return true
		})
		if wrong != "" {
			return wrong
		}
	}
	return ""
}

// atomicSubject decides batches as one, after it has undone them in both ways.
type atomicSubject struct {
	plainSubject
	o *Overlay
}

func newAtomicSubject(t testing.TB) *atomicSubject {
	ks := newKeyspace(t, Options{Shards: 4, Track: true})
	return &atomicSubject{plainSubject{ks}, ks.NewOverlay()}
}

func (s *atomicSubject) run(now int64, commands []asking) (wrong string) {
	s.ks.Atomic(s.o, now, func(tx *Tx) bool { wrong = runAll(tx, commands); return false })
	if wrong == "" {
		s.ks.Atomic(s.o, now, func(tx *Tx) bool { wrong = undoAndRun(tx, commands); return true })
	}
	return wrong
}
