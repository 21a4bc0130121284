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

// Timer slack values in nanoseconds. The slack is how late the kernel may wake a sleeping thread.
const (
	kernelSlack = 50_000 // the kernel's default; any other value was set by an operator or by setTimerSlack
	// serverSlack makes Go's sysmon thread wake less often than every 20 µs. With the default slack, sysmon takes
	// a third of the CPU time of a lightly loaded cluster, and up to a tenth on a single node.
	serverSlack = 1_000_000
)

// maxComm is the length in bytes to which the kernel truncates a process name.
const maxComm = 15

// init pins main to the initial thread, so that the exec in setTimerSlack preserves the parent-death signal. Only
// the initial thread has that signal set, and exec keeps only the calling thread.
func init() { runtime.LockOSThread() }

// setTimerSlack re-executes the program with a timer slack of serverSlack, if wanted returns true. If setTimerSlack
// returns, the process is unchanged. Call it first in main, before anything is read from a file descriptor.
//
// The exec is needed because threads inherit the slack, and sysmon starts before main. Changing another thread's
// slack requires CAP_SYS_NICE, and syscall.AllThreadsSyscall fails in a build with cgo, which is go install's
// default.
//
// The server keeps its inherited slack if prctl or execve is denied, /proc is missing, or argv[0] does not resolve
// to the running binary. An embedded server never changes the slack. /proc/PID/timerslack_ns shows the result.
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
	// The slack survives exec, so the re-executed program returns at the first check above. Read the slack back,
	// because the program would re-execute forever if the kernel had ignored the call.
	if unix.Prctl(unix.PR_SET_TIMERSLACK, serverSlack, 0, 0, 0) != nil || timerSlack() != serverSlack {
		return
	}
	_ = syscall.Exec(path, os.Args, os.Environ())
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, kernelSlack, 0, 0, 0)
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // raise the open file limit again, because the failed Exec has reset it
}

// lowerTimerSlack restores kernelSlack on the threads that run goroutines, while sysmon keeps serverSlack.
//
// Go's scheduler sleeps for 3 µs before it steals a goroutine that was just woken. With serverSlack, that sleep
// lasts up to 1 ms, and delays an event loop that was waiting for a lock. With two busy loops, this costs 5% of the
// throughput.
//
// A thread may change only its own slack, so this function occupies as many threads at once as the server will use:
// one for each loop and each processor. The scheduler reuses idle threads first, but a thread that it starts later
// may have serverSlack.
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
	// These goroutines sleep in a raw system call, so that each keeps its processor (P). Parking them like the ones
	// above would hand each processor to yet another thread.
	for range runtime.GOMAXPROCS(0) {
		sleeping.Go(func() {
			lower()
			long := unix.NsecToTimespec(5 * serverSlack) // long enough for the other goroutines to start
			_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&long)), 0, 0)
		})
	}
	sleeping.Wait()
	close(release)
	running.Wait()
}

// timerSlack returns the calling thread's timer slack in nanoseconds, or -1 on error.
func timerSlack() int {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return -1
	}
	return slack
}

// executablePath returns the path by which the program was started. The kernel names a process after its path, so
// executing /proc/self/exe would rename the process to "exe". ok is true only if the path resolves to the running
// binary and gives the same process name. That may not hold under a loader or an emulator, or with a made-up
// argv[0].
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

// readProcessName reads /proc/self/comm with raw system calls. os.ReadFile would start the runtime's poller, which
// crashes if there are too few file descriptors, before checkOpenFileLimit can report the problem.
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
