package testnet

import (
	"testing"
	"time"
)

// Patience bounds a wait for something that must happen. It is long because other tests may keep the machine busy.
const Patience = time.Minute

// Eventually polls a condition until it holds, and ends the test after Patience.
func Eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if !Await(Patience, holds) {
		t.Fatalf("after %v still not: %s", Patience, what)
	}
}

// Await polls a condition until it holds, and returns false if the time is up. The pause between two polls grows from
// 1 to 32 ms, so that a short wait ends soon and a long one costs little.
func Await(within time.Duration, holds func() bool) bool {
	deadline := time.Now().Add(within)
	for pause := time.Millisecond; !holds(); pause = min(2*pause, 32*time.Millisecond) {
		left := time.Until(deadline)
		if left <= 0 {
			return false
		}
		<-time.After(min(pause, left))
	}
	return true
}
