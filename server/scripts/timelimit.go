package scripts

import (
	"cmp"
	"fmt"
	"runtime"
	"time"
)

// nonBlockingSteps is how many steps a script may take in an event loop before it gives up: some 100 µs.
const nonBlockingSteps = 5_000

// stepsPerClockCheck is how many steps a script takes before it reads the clock again: less than a ms.
const stepsPerClockCheck = 50_000

// exclusiveTime is how long a script may work while others wait for it. In a cluster they always do. On a
// single node they do if it uses hashes, lists, sets or sorted sets, or keys that others change all the time.
// Time in which it waits for a processor does not count, so a busy machine stops no short script.
//
// It is half the default decision timeout: commands behind an endless script are still decided, and a moving
// window can take a million units in one call on a slow machine.
const exclusiveTime = 250 * time.Millisecond

func (r *runner) Continue() int {
	if !r.started {
		// Most scripts end within these steps, and need no system call for their CPU time.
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
		// The first steps count by the wall clock, but never so much that a busy machine stops the script.
		runtime.LockOSThread()
		r.threadLocked, r.cpuAtStart = true, threadCPUTime()-min(now.Sub(r.begun), exclusiveTime/5)
	}
	maxTime := cmp.Or(r.ctx.ScriptTime, 5*time.Second)
	switch {
	case now.Sub(r.begun) > maxTime:
		r.stopReason = fmt.Sprintf("it ran for more than %v", maxTime)
	case r.ctx.Tx.Exclusive() && threadCPUTime()-r.cpuAtStart > exclusiveTime:
		r.stopReason = fmt.Sprintf("it worked for more than %v while others waited", exclusiveTime)
	case r.number <= r.killed.Load():
		r.stopReason = "SCRIPT KILL came"
	default:
		r.acquireCPUSlot()
		return stepsPerClockCheck
	}
	return 0
}

// acquireCPUSlot waits until there is a processor for a script that takes long, because half of them are reserved
// for other work. If others wait for the script, it does not wait itself.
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
