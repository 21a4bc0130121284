package persist

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// ranOnMain is found during initialization, the only time at which a goroutine is surely on the main thread.
var ranOnMain = func() bool {
	tid := make(chan int, 1)
	background(func() { tid <- unix.Gettid() })
	return <-tid == unix.Getpid()
}()

func TestLowPriorityStaysWithItsThread(t *testing.T) {
	if ranOnMain {
		t.Error("the main thread was reniced")
	}
	priority := func() int {
		p, _ := unix.Getpriority(unix.PRIO_PROCESS, unix.Gettid())
		return p
	}
	const threads = 32
	want, got := priority(), make(chan int, threads)
	for range threads {
		go background(func() {
			go func() {
				runtime.LockOSThread() // so that Go needs a new thread for the next one
				got <- priority()
				<-t.Context().Done()
			}()
		})
	}
	for range threads {
		if p := <-got; p != want {
			t.Errorf("another goroutine runs with priority %d, want %d", p, want)
		}
	}
}
