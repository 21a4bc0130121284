//go:build unix

package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// Each shard gets so much in a wave of a flood.
const (
	floodBallast  = 150 // values of 8 KiB, which fill the memory quickly
	floodKeys     = 600 // counters as large as those of customers, which take the places that are left
	floodReceipts = 2000
	floodSenders  = 16 // keys with those receipts
)

func (s *system) setUpFloods() {
	s.shards[0][0].Must("POLICY", "SET", "floods", "calendar-window", "5", "day", "TZ", s.plan.zone.String())
	s.shards[0][0].Must("POLICY", "SET", "chatty", "fixed-window", "1000000", "1d")
}

// planFloods fills the memory, and again when the counters of the old month have left room at midnight.
func (m *monthEnd) planFloods(s *scheduler) {
	for _, at := range []time.Duration{m.midnight - 2*time.Second, m.midnight + 2*time.Second} {
		s.at = at
		m.planWave(s)
	}
}

func (m *monthEnd) planWave(s *scheduler) {
	at := s.at
	s.then(0, func(s *system) {
		nodes := slices.DeleteFunc(s.members(), func(n *harness.Node) bool { return !n.Running() })
		if shards := len(s.shards); len(nodes) > 0 {
			s.operators.Go(func() { s.sendWave(nodes, shards, at, m.date.Add(workTime-m.midnight)) })
		}
	}, "a wave of keys and of short receipts")
}

// freezeInFlood has the flood come between the cancels of the requests that a frozen node holds, and their arrival.
func (m *monthEnd) freezeInFlood(s *scheduler) bool {
	t := s.replica()
	if t == nil {
		return false
	}
	t.leader = false
	s.then(0, t.freeze, "freeze %v", t)
	s.at += s.between(3*time.Second, 6*time.Second)
	m.planWave(s)
	s.then(s.between(time.Second, 3*time.Second), t.wake, "it wakes after the wave (%v)", t)
	return true
}

// sendWave ignores outages, as a flood would. Its ballast expires at the end, so that newcomers can be billed.
func (s *system) sendWave(nodes harness.Group, shards int, wave time.Duration, end time.Time) {
	var commands [][]string
	add := func(count int, command func(name, sender string) []string) {
		for i := range count * shards {
			commands = append(commands, command(fmt.Sprintf("%c%04d", 'a'+wave/time.Second, i), fmt.Sprint(i%floodSenders)))
		}
	}
	ballast, expiry := strings.Repeat("x", 8<<10), fmt.Sprint(end.UnixMilli())
	add(floodSenders, func(_, sender string) []string { return []string{"LIMIT", "chatty", sender} })
	add(floodBallast, func(name, _ string) []string { return []string{"SET", "ballast:" + name, ballast, "PXAT", expiry} })
	add(floodKeys, func(name, _ string) []string { return []string{"LIMIT", "floods", name} })
	add(floodReceipts, func(name, sender string) []string {
		return []string{"LIMIT", "chatty", sender, "1", "ID", name, "TTL", "30s"}
	})

	conn := s.Conn(harness.Operator, cmp.Or(nodes.Leader(), nodes[0]).Addr()) // not a follower that is frozen
	defer conn.Close()
	for batch := range slices.Chunk(commands, 250) {
		if conn.Send(time.Second, batch...) != nil {
			return
		}
		replies, err := conn.Receive(len(batch))
		if err != nil {
			return
		}
		if last, _ := replies[len(replies)-1].(harness.ReplyError); last.Code() == "OOM" {
			s.accounts.noteFlood(time.Now().Add(end.Sub(s.calendar())))
		}
	}
	for _, n := range nodes {
		if n.Info("INFO").Int("receipts_evicted_open") > 0 {
			s.history.noteBilling(receiptsEvicted)
		}
	}
}
