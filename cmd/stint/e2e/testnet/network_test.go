package testnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// pair connects host a to host b.
func pair(t *testing.T, n *Network) (a, b net.Conn, server *Host) {
	t.Helper()
	server = n.Host("b")
	l, err := server.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err == nil {
		a, err = n.Host("a").Dial(t.Context(), "tcp", l.Addr().String())
	}
	if err == nil {
		b, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return a, b, server
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
}

// receive wants a text within a second, or else an error.
func receive(t *testing.T, c net.Conn, want string, wantErr error) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Second))
	b := make([]byte, max(len(want), 1))
	if n, err := io.ReadFull(c, b); string(b[:n]) != want || !errors.Is(err, wantErr) {
		t.Fatalf("read %q, %v; want %q, %v", b[:n], err, want, wantErr)
	}
}

func wantDial(t *testing.T, n *Network, to net.Conn, want error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := n.Host("a").Dial(ctx, "tcp", to.LocalAddr().String()); !errors.Is(err, want) {
		t.Fatalf("dial: %v, want %v", err, want)
	}
}

func TestFaults(t *testing.T) {
	for name, test := range map[string]func(t *testing.T, n *Network, a, b net.Conn, server *Host){
		"a delay keeps the order": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("a", "b", Fault{Delay: 80 * time.Millisecond})
			sent := time.Now()
			send(t, a, "one")
			n.Heal()
			send(t, a, "two")
			receive(t, b, "onetwo", nil)
			if time.Since(sent) != 80*time.Millisecond+Latency {
				t.Errorf("took %v", time.Since(sent))
			}
		},
		"held bytes arrive later, and the other direction passes": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("a", "b", Fault{Hold: true})
			send(t, a, "late")
			send(t, b, "back")
			a.Close()
			receive(t, b, "", os.ErrDeadlineExceeded)
			wantDial(t, n, b, context.DeadlineExceeded)
			n.Heal()
			receive(t, b, "late", nil)
			receive(t, b, "", io.EOF)
		},
		"responses pass where only requests are held": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("a", "b", Fault{Hold: true, RequestsOnly: true})
			n.SetFault("b", "a", Fault{Hold: true, RequestsOnly: true})
			send(t, a, "request")
			send(t, b, "response")
			receive(t, a, "response", nil)
			receive(t, b, "", os.ErrDeadlineExceeded)
		},
		"dropped bytes end the connection afterwards": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("a", "b", Fault{Drop: true})
			send(t, a, "lost")
			receive(t, b, "", os.ErrDeadlineExceeded)
			n.Heal()
			receive(t, a, "", syscall.ECONNRESET)
			receive(t, b, "", syscall.ECONNRESET)
			wantDial(t, n, b, nil)
		},
		"refusal": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("b", "a", Fault{Refuse: true})
			send(t, b, "response")
			receive(t, a, "response", nil)
			n.SetFault("a", "b", Fault{Refuse: true})
			receive(t, a, "", syscall.ECONNRESET)
			wantDial(t, n, b, syscall.ECONNREFUSED)
		},
		"a crash frees the port for the next process only": func(t *testing.T, n *Network, a, b net.Conn, server *Host) {
			addr := b.LocalAddr().String()
			if _, err := n.Host("b").Listen(t.Context(), "tcp", addr); !errors.Is(err, syscall.EADDRINUSE) {
				t.Errorf("a second listener: %v", err)
			}
			send(t, b, "last")
			server.Crash()
			receive(t, a, "last", nil)
			receive(t, a, "", io.EOF)
			wantDial(t, n, b, syscall.ECONNREFUSED)
			if _, err := server.Listen(t.Context(), "tcp", addr); err == nil {
				t.Error("a crashed process listens")
			}
			if _, err := n.Host("b").Listen(t.Context(), "tcp", addr); err != nil {
				t.Error(err)
			}
		},
		"a crash behind a cut is silent": func(t *testing.T, n *Network, a, b net.Conn, server *Host) {
			n.SetFault("b", "a", Fault{Hold: true})
			server.Crash()
			receive(t, a, "", os.ErrDeadlineExceeded)
			wantDial(t, n, b, context.DeadlineExceeded)
		},
		"open connections work where dials hang": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("a", "b", Fault{NoDials: true})
			wantDial(t, n, b, context.DeadlineExceeded)
			send(t, a, "request")
			receive(t, b, "request", nil)
		},
		"a limited bandwidth delivers a large write in parts": func(t *testing.T, n *Network, a, b net.Conn, _ *Host) {
			n.SetFault("a", "b", Fault{Bandwidth: 2 * segmentSize})
			part, sent := string(make([]byte, segmentSize)), time.Now()
			send(t, a, part+part)
			send(t, a, part)
			for i := range time.Duration(3) {
				receive(t, b, part, nil)
				if took := time.Since(sent); took != (i+1)*time.Second/2+Latency {
					t.Errorf("part %d took %v", i, took)
				}
			}
		},
		"a silent connection stays silent, and a new one works": func(t *testing.T, n *Network, a, b net.Conn, server *Host) {
			send(t, a, "lost")
			n.Silence("a", "b", func(unread int) bool { return unread == len("lost") })
			n.Heal()
			receive(t, b, "", os.ErrDeadlineExceeded)
			wantDial(t, n, b, nil)
			server.Crash()
			send(t, a, "lost too")
			receive(t, a, "", os.ErrDeadlineExceeded)
		},
		"a writer waits for its reader": func(t *testing.T, _ *Network, a, b net.Conn, _ *Host) {
			full := string(make([]byte, window))
			send(t, a, full)
			_ = a.SetWriteDeadline(time.Now().Add(time.Second))
			if _, err := a.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("a write beyond the window: %v", err)
			}
			_ = a.SetWriteDeadline(time.Time{})
			go b.Close()
			if _, err := a.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
				t.Fatalf("a write to a peer that has closed: %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			Bubble(t, func(t *testing.T, n *Network) {
				a, b, server := pair(t, n)
				test(t, n, a, b, server)
			})
		})
	}
}

func TestAClockSteps(t *testing.T) {
	Bubble(t, func(t *testing.T, _ *Network) {
		var c Clock
		before := c.Now()
		c.Step(-time.Hour)
		<-time.After(time.Second)
		after := c.Now()
		if before.UnixNano() != Epoch.UnixNano() || after.UnixNano() != Epoch.Add(time.Second-time.Hour).UnixNano() || after.Sub(before) != time.Second {
			t.Errorf("from %v to %v", before, after)
		}
	})
}
