package pipe

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

func pair(ctx context.Context) (dialed, accepted net.Conn) {
	l, done := Listen(), make(chan struct{})
	defer l.Close()
	go func() {
		defer close(done)
		accepted, _ = l.Accept()
	}()
	dialed, _ = l.Dial(ctx)
	<-done
	return dialed, accepted
}

func TestItIsANetConn(t *testing.T) {
	nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
		a, b = pair(t.Context())
		return a, b, func() { a.Close(); b.Close() }, nil
	})
}

func TestTheBufferIsBoundedAndFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t.Context())
		a.SetDeadline(time.Now().Add(time.Hour))
		if n, err := a.Write(make([]byte, capacity+1)); n != capacity || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes, %v", n, err)
		}
		a.Close()
		if n, err := io.Copy(io.Discard, b); n != capacity || err != nil || b.(*conn).in.data.Cap() != 0 {
			t.Errorf("read %d bytes, %v, and kept %d", n, err, b.(*conn).in.data.Cap())
		}
	})
}
