package port

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const (
	streamTimeout = 2 * time.Second
	slowLink      = 125_000 // bytes a second
)

// streamPair is Raft's transport between the ports of the hosts a and b.
type streamPair struct {
	net              *testnet.Network
	a                *Port
	leader, follower *raft.NetworkTransport
}

func openSimulated(t *testing.T, n *testnet.Network, name string) (p *Port, addr string) {
	host := n.Host(name)
	listener, err := host.Listen(t.Context(), "tcp", n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	return open(t, Options{Self: self("c", name), Listener: listener, Dial: host.Dial})
}

func withStreamPair(t *testing.T, test func(*testing.T, streamPair)) {
	testnet.Bubble(t, func(t *testing.T, n *testnet.Network) {
		start := func(name string) (*Port, *raft.NetworkTransport) {
			p, _ := openSimulated(t, n, name)
			p.AcceptRaft()
			trans := raft.NewNetworkTransportWithLogger(p, 1, streamTimeout, hclog.NewNullLogger())
			t.Cleanup(func() { _ = trans.Close() })
			return p, trans
		}
		s := streamPair{net: n}
		s.a, s.leader = start("a")
		_, s.follower = start("b")
		test(t, s)
	})
}

// respondAfter handles one request. Once the whole request has arrived, it takes the given time.
func (s streamPair) respondAfter(t *testing.T, storing time.Duration) {
	go func() {
		select {
		case rpc := <-s.follower.Consumer():
			if rpc.Reader != nil {
				_, _ = io.Copy(io.Discard, rpc.Reader)
			}
			time.Sleep(storing)
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		case <-t.Context().Done():
		}
	}()
}

func (s streamPair) sendEntry(size int) error {
	request := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: make([]byte, size)}}}
	return s.leader.AppendEntries("b", s.follower.LocalAddr()+"#b", request, new(raft.AppendEntriesResponse))
}

func (s streamPair) sendSnapshot(size int) error {
	request := &raft.InstallSnapshotRequest{Size: int64(size)}
	return s.leader.InstallSnapshot("b", s.follower.LocalAddr()+"#b", request, new(raft.InstallSnapshotResponse), bytes.NewReader(make([]byte, size)))
}

func TestARequestEndsOnlyOnSilence(t *testing.T) {
	const silentAfter = 10 * time.Second
	for name, kind := range map[string]struct {
		send       func(streamPair, int) error
		size       int
		maxSilence time.Duration
	}{
		"an entry":         {streamPair.sendEntry, 4 << 20, streamTimeout},
		"a snapshot":       {streamPair.sendSnapshot, 4 << 20, SnapshotSilence},
		"a large snapshot": {streamPair.sendSnapshot, 12 << 20, SnapshotSilence},
	} {
		t.Run(name+" on a slow link and a slow disk", func(t *testing.T) {
			withStreamPair(t, func(t *testing.T, s streamPair) {
				s.net.SetFault("a", "b", testnet.Fault{Bandwidth: slowLink / 2})
				s.respondAfter(t, 50*time.Second)
				if err := kind.send(s, kind.size); err != nil || s.a.StreamProgress() == 0 {
					t.Errorf("%v, with a progress of %d", err, s.a.StreamProgress())
				}
			})
		})
		for fault, inject := range map[string]func(*testnet.Network){
			"goes silent":       func(n *testnet.Network) { n.Silence("a", "b", func(int) bool { return true }) },
			"loses the request": func(n *testnet.Network) { n.SetFault("a", "b", testnet.Fault{Drop: true}) },
		} {
			t.Run(name+" whose connection "+fault, func(t *testing.T) {
				withStreamPair(t, func(t *testing.T, s streamPair) {
					s.net.SetFault("a", "b", testnet.Fault{Bandwidth: slowLink})
					s.respondAfter(t, 0)
					time.AfterFunc(silentAfter, func() { inject(s.net) })
					begun := time.Now()
					err := kind.send(s, kind.size)
					late := time.Since(begun) - silentAfter - kind.maxSilence
					if !isSilence(err) || IsStale(err) || late.Abs() > maxStreamHeartbeat+time.Millisecond {
						t.Errorf("%v, %v after the limit of silence", err, late)
					}
				})
			})
		}
	}
}

func isSilence(err error) bool {
	if wrapped, ok := err.(interface{ Cause() error }); ok {
		err = wrapped.Cause()
	}
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// A leader whose large packets vanish must still resign.
func TestTheFirstBytesOfARequestAreNoProgress(t *testing.T) {
	withStreamPair(t, func(t *testing.T, s streamPair) {
		s.net.SetFault("a", "b", testnet.Fault{Bandwidth: slowLink})
		time.AfterFunc(maxStreamHeartbeat/2, func() { s.net.SetFault("a", "b", testnet.Fault{Drop: true}) })
		if err := s.sendEntry(1 << 20); !isSilence(err) || s.a.StreamProgress() != 0 {
			t.Errorf("%v, with a progress of %d", err, s.a.StreamProgress())
		}
	})
}

func TestAnIdleStreamCarriesNothingAndStaysUsable(t *testing.T) {
	withStreamPair(t, func(t *testing.T, s streamPair) {
		s.respondAfter(t, 0)
		if err := s.sendEntry(1); err != nil {
			t.Fatal(err)
		}
		s.net.Tap(func(from, _ string, _ []byte) { t.Errorf("%s writes to an idle stream", from) })
		time.Sleep(time.Minute)
		s.net.Tap(nil)
		s.net.SetFault("a", "b", testnet.Fault{NoDials: true})
		s.respondAfter(t, 0)
		if err := s.sendEntry(1); err != nil {
			t.Error(err)
		}
	})
}

func TestALargeCallPassesASlowLink(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, n *testnet.Network) {
		a, _ := openSimulated(t, n, "a")
		_, addr := openSimulated(t, n, "b")
		n.SetFault("a", "b", testnet.Fault{Bandwidth: slowLink / 4})
		r := newResults(t)
		for i := range 2 { // more than the window
			a.Go(addr, "b", 1, make([]byte, 5<<20), r.done(i))
		}
		r.wg.Wait()
		if err := errors.Join(r.got[0].err, r.got[1].err); err != nil {
			t.Error(err)
		}
	})
}

func TestACallEndsIfThePeerReceivesNothing(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, n *testnet.Network) {
		a, _ := openSimulated(t, n, "a")
		_, addr := openSimulated(t, n, "b")
		if _, err := a.Call(t.Context(), addr, "b", 1, nil); err != nil {
			t.Fatal(err)
		}
		n.SetFault("a", "b", testnet.Fault{Hold: true})
		begun := time.Now()
		_, err := a.Call(t.Context(), addr, "b", 1, make([]byte, 1<<20))
		if took := time.Since(begun); !errors.Is(err, ErrLost) || took > 4*idleTimeout {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestRequestsToABlockedPeerAreBoundedAndAreNoProgress(t *testing.T) {
	withStreamPair(t, func(t *testing.T, s streamPair) {
		results := make(chan error, maxStreamsPerPeer)
		for range maxStreamsPerPeer {
			go func() { results <- s.sendEntry(1) }()
		}
		time.Sleep(time.Minute)
		if err := s.sendEntry(1); !errors.Is(err, errTooManyStreams) || s.a.StreamProgress() != 0 {
			t.Errorf("%v, with a progress of %d", err, s.a.StreamProgress())
		}
		for range maxStreamsPerPeer {
			s.respondAfter(t, 0)
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Second)
		if s.a.hasTooManyStreams("b") {
			t.Error("closed streams still count")
		}
	})
}
