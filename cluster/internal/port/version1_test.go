package port

import (
	"bufio"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const ambiguous, harmless = 1, 2

// oldPeer listens as a node of version 1 that answers every call with its release.
func oldPeer(t *testing.T, release string) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			wg.Go(func() {
				defer c.Close()
				r := bufio.NewReader(c)
				_, _ = readHello(r)
				_, _ = c.Write(appendHelloReply(nil, 1, nil))
				for f, err := readFrame(r, 100, nil); err == nil; f, err = readFrame(r, 100, nil) {
					_, _ = c.Write(appendFrame(appendFrame(nil, 0, kindHeartbeat, nil), f.id, kindReply, []byte(release)))
				}
			})
		}
	})
	return l.Addr().String()
}

func TestPeersOfVersion1AreToldApart(t *testing.T) {
	good, bad := oldPeer(t, "good"), oldPeer(t, "bad")
	_, stale := open(t, Options{Self: self("c", "other.1")})
	var located atomic.Value
	p, addr := open(t, Options{Version1: Version1{
		Probe: harmless, Ambiguous: ambiguous,
		Locate: func(string) (string, error) { return located.Load().(string), nil },
		Check: func(reply []byte) error {
			if string(reply) == "good" {
				return nil
			}
			return &RefusedError{WrongVersion, "upgrade"}
		},
	}})

	if _, err := p.Call(t.Context(), good, "", ambiguous, nil); err != nil {
		t.Errorf("a call to a compatible peer: %v", err)
	}
	if _, err := p.Call(t.Context(), bad, "", ambiguous, nil); !errors.Is(err, ErrNotSent) || !errors.As(err, new(*RefusedError)) {
		t.Errorf("a call to an incompatible peer: %v", err)
	}

	incoming := func(atHandshake, later string) string {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(patience))
		located.Store(atHandshake)
		_, _ = c.Write(versions(1, 1, ""))
		r := bufio.NewReader(c)
		if _, err := readHelloReply(r); err != nil {
			return err.Error()
		}
		located.Store(later)
		served := func(kind uint8) bool {
			_, _ = c.Write(appendFrame(nil, 1, kind, nil))
			for {
				if f, err := readFrame(r, 100, nil); err != nil || f.kind == kindReply {
					return err == nil
				}
			}
		}
		switch {
		case !served(harmless):
			return "no calls"
		case !served(ambiguous):
			return "harmless calls"
		}
		return "all calls"
	}
	for _, c := range []struct{ name, atHandshake, later, want string }{
		{"compatible", good, good, "all calls"},
		{"incompatible", bad, bad, "refused: upgrade"},
		{"unknown", "", "", "harmless calls"},
		{"compatible and moved", stale, good, "all calls"},
		{"incompatible and moved", stale, bad, "harmless calls"},
	} {
		if got := incoming(c.atHandshake, c.later); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
