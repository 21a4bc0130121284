package borrow

import (
	"testing"
	"testing/synctest"
	"time"
)

// The monotonic clock stops while a machine is suspended, and the wall clock can be set back.
func TestEitherClockEndsALoan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fresh := func() *loan {
			return &loan{id: "a", stock: 5, until: instant{10 * ms, time.Now().UnixNano() + 10*ms}}
		}
		use := &Request{Cost: 1}
		if l := fresh(); !l.decideWithoutCharging(use, 10*ms-1) || l.decideWithoutCharging(use, 10*ms) {
			t.Error("the monotonic clock does not end it")
		}
		l := fresh()
		before := l.decideWithoutCharging(use, 0)
		<-time.After(10 * time.Millisecond)
		if !before || l.decideWithoutCharging(use, wallCheckInterval) {
			t.Error("the wall clock does not end it")
		}
	})
}
