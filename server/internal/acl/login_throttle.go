package acl

import (
	"hash/maphash"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/caller"
)

// loginThrottle slows the guessing of passwords. After a few failures, logins for one user from one address take turns, and
// each failure delays the next turn. The wait comes before the comparison, so a guesser gains nothing by hanging up on
// a slow reply, or by opening more connections. A right password delays nobody.
//
// Nor does a wrong one that was just tried, because it tells a guesser nothing new. Clients with an outdated password
// are far more common than guessers, and behind a proxy they would make the other clients time out, and fail open.
//
// Pairs of user and address share a fixed number of slots, by a seeded hash.
type loginThrottle struct {
	mu    sync.Mutex
	slots map[uint16]*loginSlot
}

type loginSlot struct {
	turn           chan struct{} // holds an element during a login
	penaltyEnd     time.Time     // when all failures are paid for
	waiting        int
	recentFailures [8]uint64 // hashes of the latest wrong logins
}

const (
	failurePenalty   = time.Second / 80
	penaltyAllowance = 8 * failurePenalty // typing errors cost nothing
	maxWaiting       = 128                // logins in one slot; more are refused, so none waits for two seconds
	slotCount        = 4096
)

var slotSeed = maphash.MakeSeed()

// attemptLogin runs check when it is the caller's turn.
func (t *loginThrottle) attemptLogin(source string, user, password []byte, check func() bool) error {
	pair := [2]string{clientNetwork(source), string(user)}
	attempt := maphash.Comparable(slotSeed, [3]string{pair[0], pair[1], string(password)})
	s, repeated := t.enqueueAttempt(uint16(maphash.Comparable(slotSeed, pair)%slotCount), attempt)
	if s == nil {
		return ErrGuessing
	}
	if !repeated {
		if ok, compared := t.waitAndCheckPassword(s, attempt, check); ok {
			return nil
		} else if compared {
			return ErrWrongPass
		}
	}
	if check() { // the server may have got the password since
		return nil
	}
	time.Sleep(failurePenalty) // only to calm a client that retries at once
	return ErrWrongPass
}

// enqueueAttempt returns the slot of a login, or nil if too many wait there behind failures. A repeated one need not wait.
func (t *loginThrottle) enqueueAttempt(i uint16, attempt uint64) (s *loginSlot, repeated bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s = t.slots[i]
	if s == nil {
		if t.slots == nil {
			t.slots = map[uint16]*loginSlot{}
		}
		s = &loginSlot{turn: make(chan struct{}, 1)}
		t.slots[i] = s
	}
	switch {
	case slices.Contains(s.recentFailures[:], attempt):
		return s, true
	case s.waiting >= maxWaiting && time.Until(s.penaltyEnd) > penaltyAllowance/2:
		return nil, false
	}
	s.waiting++
	return s, false
}

// waitAndCheckPassword waits for the turn and compares, unless the same login has failed meanwhile. Only the holder of the turn
// changes due and wrong, so it reads them without the mutex.
func (t *loginThrottle) waitAndCheckPassword(s *loginSlot, attempt uint64, check func() bool) (ok, compared bool) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	compared = !slices.Contains(s.recentFailures[:], attempt)
	if compared {
		time.Sleep(time.Until(s.penaltyEnd.Add(-penaltyAllowance)))
		ok = check()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.waiting--
	if compared && !ok {
		if now := time.Now(); s.penaltyEnd.Before(now) {
			s.penaltyEnd = now
		}
		s.penaltyEnd = s.penaltyEnd.Add(failurePenalty)
		copy(s.recentFailures[1:], s.recentFailures[:])
		s.recentFailures[0] = attempt
	}
	return ok, compared
}

// clientNetwork returns the host of an address, or its /64, all of which an IPv6 client can use.
func clientNetwork(addr string) string {
	with, err := netip.ParseAddrPort(addr)
	if err != nil {
		return addr
	}
	return string(caller.Prefix{}.Append(nil, with.Addr().Unmap().WithZone("")))
}
