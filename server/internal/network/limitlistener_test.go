package network

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// endless is a listener that always has a connection to give.
type endless struct{ net.Listener }

func (endless) Accept() (net.Conn, error) {
	near, _ := net.Pipe()
	return near, nil
}

func (endless) Close() error { return nil }

func TestCloseWakesWhoWaitsForASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := LimitListener(endless{}, 1, nil)
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		failed := make(chan error)
		go func() {
			_, err := l.Accept()
			failed <- err
		}()
		synctest.Wait()
		for range 2 {
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
		select {
		case err := <-failed:
			if !errors.Is(err, net.ErrClosed) {
				t.Errorf("Accept: %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("Accept waits for a slot though the listener is closed")
		}
		_ = c.Close()
	})
}

// TestAFullListenerAsksForRoomUntilThereIsSome has a connection become idle only after a while.
func TestAFullListenerAsksForRoomUntilThereIsSome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var first net.Conn
		asked := 0
		l := LimitListener(endless{}, 1, func() {
			asked++
			if asked == 3 {
				_ = first.Close()
			}
		})
		first, _ = l.Accept()
		second, err := l.Accept()
		if err != nil || asked != 3 {
			t.Errorf("%v after asking %d times, want a connection after 3", err, asked)
		}
		_ = second.Close()
	})
}

// broken is a listener without a connection to give.
type broken struct{ net.Listener }

func (broken) Accept() (net.Conn, error) { return nil, errors.New("too many open files") }

// TestAFailedAcceptTakesNoSlot: net/http tries again when the system is out of
// open files.
func TestAFailedAcceptTakesNoSlot(t *testing.T) {
	l := LimitListener(broken{}, 1, nil)
	for range 3 {
		if _, err := l.Accept(); err == nil {
			t.Fatal("a connection out of nothing")
		}
	}
	if n := len(l.(*limitListener).slots); n != 0 {
		t.Errorf("%d slots are taken, no connection is open", n)
	}
}
