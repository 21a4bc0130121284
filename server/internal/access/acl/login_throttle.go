package acl

import (
	"hash/maphash"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/caller"
)

// loginThrottle slows down password guessing. Logins for one user from one address are serialized, and after a few
// failures each further failure delays the next login. The delay comes before the comparison, so an attacker gains
// nothing by disconnecting on a slow reply or by opening more connections. A correct password adds no delay.
//
// Repeating a recently tried wrong password does not delay other logins either, because it tells an attacker
// nothing new. Clients with an outdated password are far more common than attackers, and behind a proxy they would
// make the other clients time out and fail open.
//
// Each (user, address) pair is mapped to one of a fixed number of slots by a seeded hash.
type loginThrottle struct {
	mu    sync.Mutex
	slots map[uint16]*loginSlot
}

type loginSlot struct {
	turn           chan struct{} // semaphore held during a login
	penaltyEnd     time.Time     // when the accumulated penalty for failures ends
	waiting        int
	recentFailures [8]uint64 // hashes of the most recent failed attempts
}

const (
	failurePenalty   = time.Second / 80
	penaltyAllowance = 8 * failurePenalty // the first few failures, probably typos, cause no delay
	maxWaiting       = 128                // waiting logins per throttled slot; further logins are rejected, which keeps waits under 2 s
	slotCount        = 4096
)

var slotSeed = maphash.MakeSeed()

// attemptLogin runs the password check, after any delay that earlier failures require.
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
	if check() { // the password may have become valid since it last failed
		return nil
	}
	time.Sleep(failurePenalty) // only to slow down a client that retries in a tight loop
	return ErrWrongPass
}

// enqueueAttempt adds a waiter to slot i and returns the slot, or nil if the slot is throttled and its queue is
// full. If the same attempt failed recently, repeated is true and no waiter is added.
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

// waitAndCheckPassword acquires s.turn, waits out the penalty and runs check, unless the same attempt has failed in
// the meantime. Only the holder of s.turn modifies penaltyEnd and recentFailures, so it may read them without the
// mutex.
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

// clientNetwork returns the IP address in addr or, for IPv6, its /64, because an IPv6 client can use any address in
// that prefix.
func clientNetwork(addr string) string {
	with, err := netip.ParseAddrPort(addr)
	if err != nil {
		return addr
	}
	return string(caller.Prefix{}.Append(nil, with.Addr().Unmap().WithZone("")))
}
