package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Timer slacks, ns: how late the kernel may end a sleep.
const (
	kernelSlack = 50_000 // the default; any other was chosen by an operator, or by setTimerSlack
	// serverSlack stretches the 20 µs sleeps of Go's sysmon thread, which otherwise take a third of the CPU time of a
	// lightly loaded cluster, and up to a tenth of a single node's.
	serverSlack = 1_000_000
)

// maxComm is the length at which the kernel cuts the name of a process, bytes.
const maxComm = 15

// main begins on the first thread, because only that has the parent-death signal, and exec ends all others.
func init() { runtime.LockOSThread() }

// setTimerSlack restarts the program in this process with serverSlack, if wanted. Whenever it returns, the process is
// as it was. Call it first in main, before anything is read from a descriptor.
//
// Threads inherit the slack, and sysmon starts before main. Changing that of another thread takes CAP_SYS_NICE, and
// syscall.AllThreadsSyscall refuses in a build with cgo, which is go install's default.
//
// The server keeps the slack that it was given if prctl or execve is denied, /proc is missing, or argv[0] does not lead
// to its binary. An embedded server never changes it. /proc/PID/timerslack_ns shows the result.
func setTimerSlack(wanted func() bool) {
	defer runtime.UnlockOSThread()
	if timerSlack() != kernelSlack || !wanted() {
		return
	}
	path, ok := executablePath()
	var files syscall.Rlimit
	if !ok || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return
	}
	// The slack survives exec, so the next program returns above. It would loop if the kernel had ignored the call.
	if unix.Prctl(unix.PR_SET_TIMERSLACK, serverSlack, 0, 0, 0) != nil || timerSlack() != serverSlack {
		return
	}
	_ = syscall.Exec(path, os.Args, os.Environ())
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, kernelSlack, 0, 0, 0)
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // Exec has undone the runtime's raise
}

// lowerTimerSlack gives the threads that run goroutines the kernel's slack again, and leaves serverSlack to sysmon. Go's
// scheduler sleeps for 3 µs before it takes over a goroutine that was just woken. With serverSlack, an event loop that has
// slept on a lock therefore stays idle for up to 1 ms more, which costs two busy loops a twentieth of their throughput.
//
// A thread may change only its own slack, so this occupies as many threads at once as the server will use: one for each
// loop and each processor. The scheduler takes the idle ones first. One that it starts later may have serverSlack.
func lowerTimerSlack(loops int) {
	if timerSlack() != serverSlack {
		return
	}
	lower := func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, kernelSlack, 0, 0, 0) }
	var parked, sleeping, running sync.WaitGroup
	release := make(chan struct{})
	parked.Add(loops)
	for range loops {
		running.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			lower()
			parked.Done()
			<-release
		})
	}
	parked.Wait()
	// A goroutine that parks hands its processor to yet another thread. These keep theirs, in a raw system call.
	for range runtime.GOMAXPROCS(0) {
		sleeping.Go(func() {
			lower()
			long := unix.NsecToTimespec(5 * serverSlack) // enough for the others to start
			_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&long)), 0, 0)
		})
	}
	sleeping.Wait()
	close(release)
	running.Wait()
}

// timerSlack is that of the calling thread in ns, or -1.
func timerSlack() int {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return -1
	}
	return slack
}

// executablePath returns the path by which the program was started. The kernel names a process after its path, so
// /proc/self/exe would rename it to "exe". ok is false unless the path leads to the running file and gives the same
// name, as under a loader, an emulator or a made-up argv[0].
func executablePath() (path string, ok bool) {
	path, err := exec.LookPath(os.Args[0])
	if err != nil {
		return "", false
	}
	found, err := os.Stat(path)
	if err != nil {
		return "", false
	}
	running, err := os.Stat("/proc/self/exe")
	if err != nil || !os.SameFile(found, running) {
		return "", false
	}
	comm, err := readProcessName()
	name := filepath.Base(path)
	return path, err == nil && comm == name[:min(len(name), maxComm)]
}

// readProcessName returns the name of the process. os.ReadFile would start the runtime's poller, which is fatal if there are
// too few descriptors, before checkOpenFileLimit can say so.
func readProcessName() (string, error) {
	fd, err := unix.Open("/proc/self/comm", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	var comm [maxComm + 1]byte
	n, err := unix.Read(fd, comm[:])
	return strings.TrimSuffix(string(comm[:max(n, 0)]), "\n"), err
}
