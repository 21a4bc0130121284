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

// notifyTimeout limits how long a notification blocks if the service manager is not reading. Startup, reload and
// shutdown all wait for their notifications.
const notifyTimeout = 300 * time.Millisecond

// Manager reports the server's state to a service manager with the sd_notify(3) protocol. Each change is one
// datagram of NAME=value lines, sent to NOTIFY_SOCKET. A Manager without a socket, such as the zero value, sends
// nothing. It is safe for concurrent use.
//
// A failed notification is only logged, and the server keeps serving. A service manager that waits for the
// notification eventually times out.
type Manager struct {
	socket string
	log    *slog.Logger

	mu       sync.Mutex
	stopping bool // STOPPING=1 was sent, so no further message may follow
}

// New makes a Manager for the socket of NOTIFY_SOCKET, which may be empty.
func New(socket string, log *slog.Logger) *Manager { return &Manager{socket: socket, log: log} }

// Reload sends RELOADING=1, runs the callback, and then sends READY=1.
func (m *Manager) Reload(do func()) {
	state := []string{"RELOADING=1"}
	// With Type=notify-reload, systemd compares this timestamp with the time at which it requested the reload.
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
		m.log.Warn("the service manager cannot be told the server's state: if it waits for READY=1, it will time out and stop the server",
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
