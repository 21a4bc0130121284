package main

import (
	"fmt"

	"github.com/stint-dev/stint/server/admin"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/gateway"
)

// reservedFiles is how many open files the process needs besides listeners and
// max-clients: about a dozen for the runtime, the log and the state, the rest
// for what is opened for a moment. Below about eight Go's own runtime would end it, with a
// page of addresses.
const reservedFiles = 32

// checkOpenFileLimit returns a sentence when most files, 0 for an unknown number, are not surely
// enough for so many clients and listeners.
func checkOpenFileLimit(fileLimit uint64, clients, listeners int) error {
	minFiles := uint64(reservedFiles + listeners + min(clients, 1))
	switch {
	case fileLimit == 0 || fileLimit >= uint64(reservedFiles+listeners+clients):
		return nil
	case fileLimit < minFiles:
		return fmt.Errorf("the system lets this process open %d files only, and at least %d are needed: raise the limit (ulimit -n, LimitNOFILE= of systemd)", fileLimit, minFiles)
	}
	fit := fileLimit - minFiles + 1
	return fmt.Errorf("the system lets this process open %d files only, sure to be enough for %d clients: raise the limit (ulimit -n, LimitNOFILE= of systemd) or try with %d", fileLimit, fit, fit)
}

// extraFDsForEventLoops is how many open files event loops need beyond reservedFiles, which has room for two of them.
func extraFDsForEventLoops(loops int) int { return 3 * max(loops-2, 0) }

// nonClientSocketCount is how many open files the server needs besides those of --max-clients: one for each listener, and the
// connections of HTTP and gRPC.
func nonClientSocketCount(c *embedded.Config) int {
	n := len(c.Addrs)
	if c.ClusterAddr != "" {
		n++
	}
	if c.HTTPAddr != "" {
		n += 1 + gateway.MaxConns
	}
	if c.GRPCAddr != "" {
		n += 1 + gateway.MaxConns
	}
	if c.AdminAddr != "" {
		n += 1 + admin.MaxConns
	}
	return n
}
