//go:build integration

package transport

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

// stingy is a socket whose writes often time out after a part of the bytes, and which
// takes the rest when it is asked again.
type stingy struct {
	net.Conn
	rand  *rand.Rand
	cuts  int
	again bool
}

// SetWriteDeadline leaves all time-outs to Write. On a busy machine, a real one of 10 ms can pass before a write begins.
func (s *stingy) SetWriteDeadline(time.Time) error { return nil }

func (s *stingy) Write(b []byte) (int, error) {
	s.again = !s.again && len(b) > 1 && s.rand.IntN(4) > 0
	if !s.again {
		return s.Conn.Write(b)
	}
	s.cuts++
	n, err := s.Conn.Write(b[:1+s.rand.IntN(len(b)-1)])
	if err == nil {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// A tls.Conn breaks its stream when a write is ended; the replies of a slow
// client would be cut in the middle of a record.
func TestAWriteThatWasEndedGoesOnWithoutLoss(t *testing.T) {
	a := newAuthority(t)
	for seed := range uint64(20) {
		far, near, err := socketPair()
		if err != nil {
			t.Fatal(err)
		}
		r := rand.New(rand.NewPCG(seed, 0))
		cut := &stingy{Conn: near, rand: r}
		data := make([]byte, 1+r.IntN(1<<20))
		for i := range data {
			data[i] = byte(r.Uint32())
		}
		got := make(chan []byte, 1)
		go func() {
			all, err := io.ReadAll(tls.Client(far, a.client(nil)))
			if err != nil {
				t.Errorf("seed %d: %v", seed, err)
			}
			got <- all
		}()
		c := newTLSServerConn(cut, a.load(nil).Config())
		if err := handshake(c, patience); err != nil {
			t.Fatal(err)
		}
		for rest := data; len(rest) > 0; {
			n, err := c.Write(rest[:min(len(rest), 1+r.IntN(200_000))])
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			rest = rest[n:]
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if all := <-got; !bytes.Equal(all, data) {
			t.Errorf("seed %d: %d bytes arrived, and not the %d that were sent", seed, len(all), len(data))
		}
		_ = far.Close()
		if cut.cuts == 0 {
			t.Errorf("seed %d: no write was ended", seed)
		}
	}
}

// socketPair is a TCP connection of the loopback device.
func socketPair() (far, near net.Conn, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if far, err = net.Dial("tcp", l.Addr().String()); err != nil {
		return nil, nil, err
	}
	near, err = l.Accept()
	return far, near, err
}
