package scripts

import (
	"cmp"
	"fmt"
	"runtime"
	"time"
)

// nonBlockingSteps is how many interpreter steps a script may run on an event loop: about 100 µs. A longer script
// is rolled back and rerun on a goroutine.
const nonBlockingSteps = 5_000

// stepsPerClockCheck is the number of interpreter steps between checks of the time limits: less than 1 ms.
const stepsPerClockCheck = 50_000

// exclusiveTime is the CPU time that a script may use while it blocks other requests. In a cluster, every script
// blocks other requests. On a single node, a script does so if it lists or counts keys, or uses hashes, lists, sets,
// sorted sets or heavily contended keys. Time spent waiting for a CPU does not count, so a busy machine does not stop
// short scripts.
//
// The value is half the default decision timeout. That is short enough for commands queued behind an endless script
// to be decided in time. It is long enough for a moving-window rate limit script to consume a million units in one
// call, even on a slow machine.
const exclusiveTime = 250 * time.Millisecond

// timePerScannedKey extends exclusiveTime for a script that lists keys on a single node. Such a script takes time in
// proportion to the keyspace, and must be able to list and delete every key.
const timePerScannedKey = 4 * time.Microsecond

func (r *runner) Continue() int {
	if !r.started {
		// Most scripts finish within nonBlockingSteps, and so avoid the system call that reads the CPU time.
		r.started = true
		if !r.ctx.Brief {
			r.begun = time.Now()
		}
		return nonBlockingSteps
	}
	r.ctx.GaveUp = r.ctx.Brief
	if r.ctx.GaveUp {
		return 0
	}
	now := time.Now()
	if !r.threadLocked {
		// The CPU time used so far was not measured, so estimate it from the wall clock. Cap the estimate, because
		// on a busy machine it includes time spent waiting for a CPU.
		runtime.LockOSThread()
		r.threadLocked, r.cpuAtStart = true, threadCPUTime()-min(now.Sub(r.begun), exclusiveTime/5)
	}
	maxTime := cmp.Or(r.ctx.ScriptTime, 5*time.Second)
	maxExclusive := exclusiveTime + time.Duration(r.ctx.Tx.KeysLockedByScan())*timePerScannedKey
	switch {
	case now.Sub(r.begun) > maxTime:
		r.stopReason = fmt.Sprintf("it ran for more than %v", maxTime)
	case r.ctx.Tx.Exclusive() && threadCPUTime()-r.cpuAtStart > maxExclusive:
		r.stopReason = fmt.Sprintf("it worked for more than %v while others waited", maxExclusive.Round(time.Millisecond))
	case r.number <= r.killedThrough.Load():
		r.stopReason = "SCRIPT KILL came"
	default:
		r.acquireCPUSlot()
		return stepsPerClockCheck
	}
	return 0
}

// acquireCPUSlot waits for a CPU slot for a long-running script. Such scripts get only half of the CPUs, and the
// rest are reserved for other work. A script that is blocking other requests does not wait.
func (r *runner) acquireCPUSlot() {
	r.releaseCPUSlot()
	if !r.ctx.Tx.Exclusive() {
		r.cpuSlots <- struct{}{}
		r.hasCPUSlot = true
		runtime.Gosched()
	}
}

// releaseSlotAndThread is called when the script has ended.
func (r *runner) releaseSlotAndThread() {
	r.releaseCPUSlot()
	if r.threadLocked {
		runtime.UnlockOSThread()
		r.threadLocked = false
	}
}

func (r *runner) releaseCPUSlot() {
	if r.hasCPUSlot {
		<-r.cpuSlots
		r.hasCPUSlot = false
	}
}
