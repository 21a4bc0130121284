package transport

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/network"
)

// onLoop returns a client whose connection is on an event loop. It must be the first one of the server.
func onLoop(t *testing.T, s *Server, addr string) *client {
	t.Helper()
	c := dial(t, addr)
	testnet.Eventually(t, "the connection is on a loop", func() bool {
		c.ping()
		served := s.connByID(1)
		served.mu.Lock()
		defer served.mu.Unlock()
		return served.fd != 0
	})
	return c
}

func TestServeReturnsTheErrorOfAnEventLoop(t *testing.T) {
	s := newServer(t, Options{})
	s.o.Loops = 1
	tcp, err := network.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if present.tls {
		tcp = &tlsListener{tcp, newAuthority(t).load(nil)}
	}
	inProcess := newPipes()
	served := make(chan error, 3)
	go func() { served <- s.Serve(tcp) }()
	go func() { served <- s.Serve(inProcess) }()
	overTCP := onLoop(t, s, tcp.Addr().String())
	overPipe := inProcess.dial(t)
	for range 2 * initialGoroutineRounds {
		overPipe.ping()
	}

	s.loops.postToAll(func(l *eventLoop) {
		_ = unix.Close(l.epoll)
		l.epoll = -1
	})
	wantFailure := func() {
		t.Helper()
		select {
		case err := <-served:
			if !errors.Is(err, unix.EBADF) {
				t.Errorf("Serve returned %v, want the error of epoll_wait", err)
			}
		case <-time.After(patience):
			t.Fatal("Serve has not returned")
		}
	}
	wantFailure()
	wantFailure()
	go func() { served <- s.Serve(newPipes()) }()
	wantFailure()
	for range 2 * minBackoffRounds {
		overTCP.ping()
		overPipe.ping()
	}
}
