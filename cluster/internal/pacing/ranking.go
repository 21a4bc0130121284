package pacing

import (
	"cmp"
	"slices"
	"time"
)

type role uint8

const (
	unranked role = iota // a non-voter, or a follower that has stored no entry yet; it gets each entry at once
	eager
	spare
)

// speed measures how quickly a follower stores entries, round trip included.
type speed struct {
	usual      time.Duration // a moving average
	measured   bool
	roundTrip  time.Duration // of the last request without entries
	unanswered int           // requests in flight
	silentFrom time.Time     // since when a response is awaited; meaningless without requests in flight
}

func (s *speed) recordRequest() {
	if s.unanswered == 0 {
		s.silentFrom = time.Now()
	}
	s.unanswered++
}

func (s *speed) recordResponse(sent time.Time, hadEntries bool) {
	s.unanswered--
	s.silentFrom = time.Now()
	took := s.silentFrom.Sub(sent)
	if !hadEntries {
		s.roundTrip = took
		return
	}
	if s.measured {
		took = movingAverage(s.usual, took)
	}
	s.usual = took
	s.measured = true
}

// expectedDelay returns how long a commit would wait for this follower. A follower that has frozen keeps its average,
// so its silence counts too. An eager follower gets a discount, so that equally fast followers do not take turns.
func (f *Follower) expectedDelay(now time.Time) time.Duration {
	delay := f.speed.usual
	if f.speed.unanswered > 0 {
		delay = max(delay, now.Sub(f.speed.silentFrom))
	}
	if f.role == eager {
		delay -= delay / 4
	}
	return delay
}

// chooseEagerFollowers makes the fastest voters eager, as many as form a majority with the leader. It runs whenever a
// spare is about to rest, so no spare rests unless enough faster followers exist. Non-voters are never spares, because
// their lag decides their promotion.
func (p *Pacer) chooseEagerFollowers() {
	voters := p.cfg.Voters()
	var ranked []*Follower
	for _, f := range p.followers {
		if f.speed.measured && slices.Contains(voters, f.id) {
			ranked = append(ranked, f)
		}
	}
	now := time.Now()
	slices.SortStableFunc(ranked, func(a, b *Follower) int { return cmp.Compare(a.expectedDelay(now), b.expectedDelay(now)) })
	for _, f := range p.followers {
		switch rank := slices.Index(ranked, f); {
		case rank < 0:
			f.role = unranked
		case rank < len(voters)/2:
			f.role = eager
		default:
			f.role = spare
		}
	}
	p.releaseHolds()
}
