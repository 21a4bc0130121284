//go:build unix

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// try sends a command once, in the background. It may fail.
func (s *system) try(via *harness.Node, command ...string) {
	s.operators.Go(func() { _, _ = via.Do(command...) })
}

// repeat calls attempt until it succeeds, as an operator would, also while the faults go on.
func (s *system) repeat(what any, attempt func() error) bool {
	deadline := time.Now().Add(testnet.Patience)
	for {
		err := attempt()
		if err == nil {
			return true
		}
		if time.Now().After(deadline) {
			s.history.violate(stuck, "%v does not succeed: %v", what, err)
			return false
		}
		<-time.After(200 * time.Millisecond)
	}
}

// insist repeats a command until it is acknowledged. After a failure it goes to the next node of the first shard,
// because via may have been removed.
func (s *system) insist(via *harness.Node, command ...string) bool {
	attempts := 0
	return s.repeat(command, func() error {
		_, err := via.Do(command...)
		attempts++
		via = s.shards[0][attempts%len(s.shards[0])]
		return err
	})
}

// overrideRaise is what an override adds to a limit. It stays below twice the limit: see unlabelledMode.
const overrideRaise = 15

func (s *system) raiseLimit(via *harness.Node, k key) {
	s.history.permit(k.String(), k.limit+overrideRaise)()
	s.operators.Go(func() {
		if s.insist(via, "OVERRIDE", "SET", k.policy.name, k.name(), fmt.Sprint(k.limit+overrideRaise), "1d") {
			s.history.noteRaise(k)
		}
	})
}

// overrideSite blocks one key and raises the limit of another, under those versions of the site's policy that exist now.
func (s *system) overrideSite(via *harness.Node, blocked, raised key) {
	for n := range s.plan.versions {
		blocked.policy, raised.policy = version(n), version(n)
		block := []string{"OVERRIDE", "SET", blocked.policy.name, blocked.name(), "BLOCK"}
		raise := []string{"OVERRIDE", "SET", raised.policy.name, raised.name(), fmt.Sprint(raised.limit + overrideRaise), "1d"}
		b, acknowledge := s.history.beginBlock(blocked), s.history.permit(raised.String(), raised.limit+overrideRaise)
		s.operators.Go(func() {
			if _, err := via.Do(block...); err == nil {
				s.history.mark(&b.acknowledged)
			}
			if _, err := via.Do(raise...); err == nil {
				acknowledge()
			}
		})
	}
}

// change applies an edition, or without one rolls back. It tries once.
func (s *system) change(via *harness.Node, e *edition) {
	server := via.Server()
	if server == nil {
		return
	}
	c := s.history.beginChange(e)
	q := embedded.Change{Rollback: e == nil, Confirmed: true, Author: c.author}
	for _, k := range kinds {
		if e != nil {
			q.Files = append(q.Files, embedded.File{Kind: k, Text: []byte(s.plan.text(k, *e))})
		}
	}
	s.operators.Go(func() {
		c.result, c.err = server.Apply(context.Background(), q)
		if via.Server() != server { // a process that is killed tells nothing
			c.err = embedded.ErrIndeterminate
		}
		nothingBefore := e == nil && errors.Is(c.err, embedded.ErrInvalid)
		if s.history.isCalm() && ((c.err != nil && !nothingBefore) || c.result.Behind != nil) {
			s.history.violate(needless, "%s through %s: %v, and %v are behind", c.author, via.Name, c.err, c.result.Behind)
		}
	})
}

// addLastShard adds it to a running system.
func (s *system) addLastShard() {
	last := s.shards[len(s.shards)-1]
	s.adding.Go(func() {
		s.repeat("adding a shard", func() error {
			via := s.shards[0][0]
			list, _ := via.Do("SHARDS", "LIST")
			if rows, _ := list.([]any); len(rows) == len(s.shards) {
				return nil
			}
			_, err := via.Do("SHARDS", "ADD", last[0].Config.Raft.Advertise, "FORCE")
			return err
		})
	})
}

// block blocks a key, and unblocks it after lift unless that is 0.
func (s *system) block(via *harness.Node, k key, lift time.Duration) {
	b, name := s.history.beginBlock(k), k.name()
	if k.family == byAddress {
		name = strings.TrimSuffix(name, ".7") + ".0/24"
	}
	s.operators.Go(func() {
		if !s.insist(via, "OVERRIDE", "SET", k.policy.name, name, "BLOCK") {
			return
		}
		s.history.mark(&b.acknowledged)
		if lift > 0 {
			<-time.After(lift)
			s.history.mark(&b.lifted)
			s.insist(via, "OVERRIDE", "DEL", k.policy.name, name, "BLOCK")
		}
	})
}

// remove takes a running node out of its cluster for a while.
func (s *system) remove(n, via *harness.Node, away time.Duration) {
	r := s.history.beginRemoval(n)
	s.history.mayJoin(n)
	s.removed = append(s.removed, n)
	s.operators.Go(func() {
		if _, err := via.Do("RAFT", "SERVER", "REMOVE", n.Name); err != nil {
			return
		}
		s.history.mark(&r.acknowledged)
		<-time.After(away)
		s.history.mark(&r.lifted)
		s.readmit(n)
	})
}

// readmit adds a node again that may have been removed.
func (s *system) readmit(n *harness.Node) {
	group := s.shards[slices.IndexFunc(s.shards, func(g harness.Group) bool { return slices.Contains(g, n) })]
	via := group.Without(n)[0]
	s.operators.Go(func() {
		s.repeat("adding "+n.Name+" again", func() error {
			list, err := via.Do("RAFT", "SERVER", "LIST")
			rows, _ := list.([]any)
			if err == nil && !slices.ContainsFunc(rows, func(row any) bool { return harness.Fields(row)["node"] == n.Name }) {
				_, err = via.Do("RAFT", "SERVER", "ADD", n.Name, n.Config.Raft.Advertise)
			}
			return err
		})
	})
}

// done reports whether a reply is that of a plan to move slots which is complete.
func done(progress any, _ error) bool { return harness.Fields(progress)["done"] == int64(1) }

// move sees a plan through. Meanwhile a caller keeps some keys busy, because each slot moves within milliseconds.
func (s *system) move(via *harness.Node, command []string) {
	s.moving = command
	s.operators.Go(func() {
		s.adding.Wait()
		s.repeat(command, func() error {
			progress, err := via.Do(command...)
			if err == nil && !done(progress, err) {
				err = fmt.Errorf("its progress is %v", progress)
			}
			return err
		})
	})
	s.operators.Go(func() { s.hammer(via, 400*time.Millisecond) })
}
