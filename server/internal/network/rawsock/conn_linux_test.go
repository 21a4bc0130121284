package rawsock

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"
)

// pair returns a connection of a Listener and its client.
func pair(t *testing.T) (server net.Conn, client *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if server, err = Listener(l).Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return server, client
}

// moreThanFits is more bytes than the buffers of two sockets hold.
const moreThanFits = 16 << 20

func TestBytesArriveInBothDirectionsAtOnce(t *testing.T) {
	server, client := pair(t)
	sent := make([]byte, moreThanFits)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	var echo sync.WaitGroup
	defer echo.Wait()
	echo.Go(func() {
		_, _ = io.CopyN(client, struct{ io.Reader }{client}, moreThanFits)
		_ = client.Close()
	})
	echo.Go(func() {
		if n, err := server.Write(sent); n != len(sent) || err != nil {
			t.Errorf("Write: %d, %v", n, err)
		}
	})
	if n, err := server.Read(nil); n != 0 || err != nil {
		t.Errorf("Read of nothing: %d, %v", n, err)
	}
	if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back, or others: %v", len(got), len(sent), err)
	}
}

func wantError(t *testing.T, err error, op string, cause error) {
	t.Helper()
	if e, ok := errors.AsType[*net.OpError](err); !ok || e.Op != op || !errors.Is(err, cause) {
		t.Errorf("%v, want %s to fail with %v", err, op, cause)
	}
}

func TestDeadlinesAndCloseEndAWait(t *testing.T) {
	for cause, end := range map[error]func(net.Conn) error{
		os.ErrDeadlineExceeded: func(c net.Conn) error { return c.SetDeadline(time.Unix(1, 0)) },
		net.ErrClosed:          net.Conn.Close,
	} {
		server, client := pair(t)
		var waits sync.WaitGroup
		waits.Go(func() {
			_, err := server.Read(make([]byte, 1))
			wantError(t, err, "read", cause)
		})
		waits.Go(func() {
			_, err := server.Write(make([]byte, 4*moreThanFits))
			wantError(t, err, "write", cause)
		})
		if _, err := client.Read(make([]byte, 1)); err != nil { // the write has begun
			t.Error(err)
		}
		if err := end(server); err != nil {
			t.Error(err)
		}
		waits.Wait()
	}
}

func TestTheLastDeadlineBeforeACallApplies(t *testing.T) {
	server, client := pair(t)
	past, b := time.Unix(1, 0), make([]byte, 1)
	for _, direction := range []struct {
		op   string
		set  func(time.Time) error
		call func([]byte) (int, error)
	}{{"read", server.SetReadDeadline, server.Read}, {"write", server.SetWriteDeadline, server.Write}} {
		for _, later := range []time.Time{{}, time.Now().Add(time.Hour)} {
			if _, err := client.Write(b); err != nil {
				t.Fatal(err)
			}
			_, _ = direction.set(later), direction.set(past)
			for range 2 { // even though the socket is ready
				_, err := direction.call(b)
				wantError(t, err, direction.op, os.ErrDeadlineExceeded)
			}
			_ = direction.set(later)
			if n, err := direction.call(b); n != 1 || err != nil {
				t.Errorf("%s until %v: %d, %v", direction.op, later, n, err)
			}
		}
	}
}

func TestAResetIsAnErrorOfPackageNet(t *testing.T) {
	server, client := pair(t)
	if err := errors.Join(client.SetLinger(0), client.Close()); err != nil {
		t.Fatal(err)
	}
	_, err := server.Read(make([]byte, 1))
	wantError(t, err, "read", syscall.ECONNRESET)
	_, err = server.Write([]byte("a"))
	wantError(t, err, "write", syscall.EPIPE)
}

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	server, client := pair(t)
	b := make([]byte, 1)
	if n := testing.AllocsPerRun(100, func() {
		for _, step := range []func([]byte) (int, error){client.Write, server.Read, server.Write, client.Read} {
			if n, err := step(b); n != 1 || err != nil {
				t.Fatal(n, err)
			}
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
