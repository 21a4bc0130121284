package port

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func inVirtualTime(t *testing.T, f func(*testing.T, *pipes)) {
	synctest.Test(t, func(t *testing.T) { f(t, &pipes{}) })
}

// netPort opens a port in a network in memory.
func netPort(t *testing.T, n *pipes, name string, o Options) *Port {
	o.Listener, o.Dial = n.listen(name), n.dial
	p, _ := open(t, o)
	return p
}

// welcomed accepts a connection at a place and lets it in, as a port would.
func welcomed(t *testing.T, at *place) net.Conn {
	t.Helper()
	c, err := at.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := readHello(c); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(appendHelloReply(nil, maxVersion, nil)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestANodeThatFallsSilentIsNoticedAfterThreeSeconds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		b := n.listen("b")
		a := netPort(t, n, "a", Options{})
		r := newResults(t)
		start := time.Now()
		a.Go("b", "b.2", 1, []byte("hello"), r.done(1))
		c := welcomed(t, b)
		go func() { _, _ = io.Copy(io.Discard, c) }() // its system still takes bytes
		if got := r.wait()[1]; !errors.Is(got.err, ErrLost) {
			t.Errorf("it was written: %+v", got)
		}
		if took := time.Since(start); took < idleTimeout || took > idleTimeout+time.Second {
			t.Errorf("it took %v", took)
		}
		_ = c.Close()
	})
}

func TestACallerThatFallsSilentIsForgotten(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		b := netPort(t, n, "b", Options{Self: self("c", "b.2")})
		c, err := n.dial(t.Context(), "tcp", "b")
		if err != nil {
			t.Fatal(err)
		}
		hello, _ := appendHello(nil, hello{Cluster: "c", From: "a.1"})
		_, _ = c.Write(hello)
		if _, err := readHelloReply(c, ""); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		got, _ := io.Copy(io.Discard, c)
		if took := time.Since(start); took != 3*idleTimeout {
			t.Errorf("it took %v", took)
		}
		// Until then b has said every second that it is alive itself.
		if beats := got / frameHeaderSize; beats < int64(3*idleTimeout/HeartbeatInterval)-1 {
			t.Errorf("%d beats in %v", beats, 3*idleTimeout)
		}
		synctest.Wait()
		if n := connections(b); n != 0 {
			t.Errorf("%d connections are left", n)
		}
	})
}

func TestWhoDoesNotSayHelloHasTwoSeconds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		b := netPort(t, n, "b", Options{})
		hello, _ := appendHello(nil, hello{From: "a.1"})
		for _, sent := range []string{"", "C", string(hello[:len(hello)-1])} {
			c, err := n.dial(t.Context(), "tcp", "b")
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			_, _ = c.Write([]byte(sent))
			_, _ = c.Read(make([]byte, 1))
			if took := time.Since(start); took != helloTimeout {
				t.Errorf("after %q: %v", sent, took)
			}
		}
		synctest.Wait()
		if n := connections(b); n != 0 {
			t.Errorf("%d connections are left", n)
		}
	})
}

func TestANodeThatCannotBeReachedIsDialedNowAndThen(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		a := netPort(t, n, "a", Options{})
		for range 1000 {
			if _, err := a.Call(t.Context(), "b", "b.2", 1, nil); !errors.Is(err, ErrNotSent) {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		if dials, want := len(n.dialed), int(time.Second/redialAfter); dials < want-1 || dials > want+1 {
			t.Errorf("it was dialed %d times in a second, not %d", dials, want)
		}
		_ = netPort(t, n, "b", Options{Self: self("c", "b.2")})
		time.Sleep(redialAfter)
		if _, err := a.Call(t.Context(), "b", "b.2", 1, nil); err != nil {
			t.Errorf("it is there: %v", err)
		}
	})
}

func TestASilentConnectionStaysOpen(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		_ = netPort(t, n, "b", Options{Self: self("c", "b.2")})
		a := netPort(t, n, "a", Options{})
		for range 2 {
			if _, err := a.Call(t.Context(), "b", "b.2", 1, nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
		}
		if n := len(n.dialed); n != 1 {
			t.Errorf("%d dials", n)
		}
	})
}

// A node that joins a cluster says so to those that it has called before.
func TestANodeThatHasJoinedSaysHelloAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		b := netPort(t, n, "b", Options{Self: self("c", "b.2")})
		b.AcceptRaft()
		var who atomic.Pointer[Identity]
		who.Store(&Identity{"", "a.1"})
		a := netPort(t, n, "a", Options{Self: func() Identity { return *who.Load() }})
		if _, err := a.Call(t.Context(), "b", "b.2", 1, nil); err != nil {
			t.Fatal(err)
		}
		who.Store(&Identity{"other", "a.1"})
		a.AcceptRaft()
		refused := new(RefusedError)
		if _, err := a.Call(t.Context(), "b", "b.2", 1, nil); !errors.As(err, &refused) || refused.Code != WrongCluster {
			t.Errorf("it has not said that it belongs to another cluster now: %v", err)
		}
	})
}

func TestADialHasTwoSeconds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		_ = n.listen("b") // nobody accepts
		a := netPort(t, n, "a", Options{})
		start := time.Now()
		_, err := a.Call(t.Context(), "b", "b.2", 1, nil)
		if took := time.Since(start); !errors.Is(err, ErrNotSent) || !errors.Is(err, context.DeadlineExceeded) || took != dialTimeout {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// The node waits for the goroutines that Serve starts, which is safe only once Serve can start no more.
func TestCloseWaitsForServe(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		entered, release := make(chan struct{}), make(chan struct{})
		b := netPort(t, n, "b", Options{Self: self("c", "b.2"), Serve: func(uint8, []byte, func([]byte)) {
			close(entered)
			<-release
		}})
		netPort(t, n, "a", Options{}).Go("b", "b.2", 1, nil, func([]byte, error) {})
		<-entered
		var closed atomic.Bool
		go func() {
			_ = b.Close()
			closed.Store(true)
		}()
		synctest.Wait()
		if closed.Load() {
			t.Error("Close has returned while Serve runs")
		}
		close(release)
		synctest.Wait()
		if !closed.Load() {
			t.Error("Close still waits after Serve has returned")
		}
	})
}

func TestReadsAreCountedWhileAPeerIsBusyAndAcrossLinks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *pipes) {
		b := netPort(t, n, "b", Options{Self: self("c", "b.2"), Serve: func(uint8, []byte, func([]byte)) {}})
		a := netPort(t, n, "a", Options{})
		call := func() uint64 {
			a.Go("b", "b.2", 1, nil, func([]byte, error) {})
			time.Sleep(HeartbeatInterval + time.Millisecond)
			return a.CountReads("b", "b.2")
		}
		first, second := call(), call()
		_ = b.Close()
		if last := call(); first == 0 || second <= first || last != second || call() != second {
			t.Errorf("%d and %d reads without a reply, then %d without a peer", first, second, last)
		}
	})
}
