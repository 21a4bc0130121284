// Package systemd implements the sd_notify protocol, by which the server reports its state to systemd. It reads no
// environment: the caller names the socket.
package systemd

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"
)

// notifyTimeout bounds how long a message to the service manager may take when
// that reads none: a start, a reload and a stop wait for it.
const notifyTimeout = 300 * time.Millisecond

// Manager tells a service manager how far the server is, by the protocol of
// sd_notify(3): one datagram with lines NAME=value for each change, to the
// socket that NOTIFY_SOCKET names. Without one nobody is told, as with the zero
// value. It may be used from any goroutine.
//
// A message that does not get there is a line in the log and nothing else: the
// server serves all the same. A manager that waits for it gives up in its time.
type Manager struct {
	socket string
	log    *slog.Logger

	mu       sync.Mutex
	stopping bool // was told: nothing may follow
}

// New makes a Manager for the socket of NOTIFY_SOCKET, which may be empty.
func New(socket string, log *slog.Logger) *Manager { return &Manager{socket: socket, log: log} }

// Reload tells that files are read again, has it done, and tells that it is.
func (m *Manager) Reload(do func()) {
	state := []string{"RELOADING=1"}
	// Type=notify-reload compares it with the time it asked at.
	if us := monotonicMicros(); us > 0 {
		state = append(state, fmt.Sprintf("MONOTONIC_USEC=%d", us))
	}
	m.Tell(state...)
	do()
	m.Tell("READY=1")
}

// Tell sends lines as one message.
func (m *Manager) Tell(lines ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.socket == "" || m.stopping {
		return
	}
	m.stopping = lines[0] == "STOPPING=1"
	if err := notify(m.socket, strings.Join(lines, "\n")); err != nil {
		m.log.Warn("the service manager cannot be told how far the server is: one that waits for READY=1 ends it after a time",
			"NOTIFY_SOCKET", m.socket, "message", lines[0], "error", err)
	}
}

// notify sends one datagram to a unix socket: a path, or a name after @ in
// Linux's abstract namespace.
func notify(socket, state string) error {
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetWriteDeadline(time.Now().Add(notifyTimeout))
	_, err = c.Write([]byte(state))
	return err
}
