package engine

import (
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// noDebugStep is the value of Keyspace.debugStep while the stopped clock has not been advanced.
const noDebugStep = math.MaxInt64

// SetDebugClock tells the keyspace whether a test has stopped the clock. While the clock is stopped, UniqueNow
// starts at Now in each transaction of an Overlay, so that the test reads the time that it has set.
func (ks *Keyspace) SetDebugClock(stopped bool) {
	if stopped {
		ks.debugStep.CompareAndSwap(0, noDebugStep)
	} else {
		ks.debugStep.Store(0)
	}
}

// NoteDebugStep tells the keyspace that the stopped clock has moved by step ns. A step back begins a new test.
func (ks *Keyspace) NoteDebugStep(step int64) {
	switch {
	case step > 0:
		ks.debugStep.Store(step)
	case step < 0:
		ks.debugStep.Store(noDebugStep)
	}
}

// correctAge removes the real time that a client has measured while the clock stood. A request that is younger than
// the last step was decided after it, and so at the current time. Otherwise a refund at the start of a window would
// be dated to the window before, and give nothing back.
func (ks *Keyspace) correctAge(of limit.Taken) limit.Taken {
	if of.Age < ks.debugStep.Load() {
		of.Age = 0
	}
	return of
}
