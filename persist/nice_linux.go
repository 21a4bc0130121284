package persist

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// backgroundNice is the nice value of the thread that writes. If all processors are busy, this thread gets
// about a tenth of the time of one that decides. If a decision waits for a lock that it holds, that leaves it
// a processor.
const backgroundNice = 10

// background runs f on a thread with low priority. Call it with go. The thread stays locked, so Go clones no
// other from it and ends it with the goroutine.
func background(f func()) {
	runtime.LockOSThread()
	if unix.Gettid() == unix.Getpid() {
		// The main thread never ends, and its priority is shown as that of the process. Hold it until f has another.
		defer runtime.UnlockOSThread()
		moved := make(chan struct{})
		go background(func() {
			close(moved)
			f()
		})
		<-moved
		return
	}
	// If it is not allowed, we do without.
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), backgroundNice)
	f()
}
