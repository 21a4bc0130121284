package main

import (
	"fmt"
)

// reservedFiles is how many file descriptors the process needs besides listeners and --max-clients: about a dozen
// for the runtime, the log and the state, and the rest for files that are opened briefly. With fewer than about
// eight, the Go runtime crashes with a stack dump.
const reservedFiles = 32

// checkOpenFileLimit returns an error if fileLimit may be too low for the given numbers of clients and listeners. A
// fileLimit of 0 means unknown, and passes.
func checkOpenFileLimit(fileLimit uint64, clients, listeners int) error {
	minFiles := uint64(reservedFiles + listeners + min(clients, 1))
	switch {
	case fileLimit == 0 || fileLimit >= uint64(reservedFiles+listeners+clients):
		return nil
	case fileLimit < minFiles:
		return fmt.Errorf("the open file limit is %d, but at least %d are needed: raise the limit (ulimit -n, LimitNOFILE= of systemd)", fileLimit, minFiles)
	}
	fit := fileLimit - minFiles + 1
	return fmt.Errorf("the open file limit is %d, which is only enough for %d clients: raise the limit (ulimit -n, LimitNOFILE= of systemd) or allow at most %d clients", fileLimit, fit, fit)
}

// extraFDsForEventLoops returns how many file descriptors the event loops need beyond reservedFiles, which already
// covers two loops.
func extraFDsForEventLoops(loops int) int { return 3 * max(loops-2, 0) }
