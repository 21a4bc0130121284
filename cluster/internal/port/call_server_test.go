package port

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestDrainLosesNoReply(t *testing.T) {
	held, lost := make(chan func([]byte), 1), make(chan string, 100)
	server, addr := open(t, Options{Self: self("c", "a"), Serve: func(kind uint8, _ []byte, reply func([]byte)) {
		if kind == 1 {
			held <- reply
		} else {
			reply(nil)
		}
	}})
	client, _ := open(t, Options{Self: self("c", "b"), Lost: func(id string) { lost <- id }})
	answered := make(chan error, 1)
	client.Go(addr, "a", 1, nil, func(_ []byte, err error) { answered <- err })
	reply := <-held
	closed := make(chan struct{})
	go func() {
		server.Drain(t.Context())
		server.closeConns()
		close(closed)
	}()
	var err error
	for err == nil {
		_, err = client.Call(t.Context(), addr, "a", 2, nil)
	}
	if !errors.Is(err, ErrNotSent) {
		t.Errorf("a call to a draining node: %v", err)
	}
	if _, err := client.Probe(t.Context(), addr, "a"); !errors.Is(err, ErrDown) {
		t.Errorf("a probe of a draining node: %v", err)
	}
	reply(nil)
	<-closed
	if err, id := <-answered, <-lost; err != nil || id != "a" {
		t.Errorf("the call in flight: %v; lost %q", err, id)
	}
}

func TestOnlyAMissingProcessIsDown(t *testing.T) {
	ca, foreign := newAuthority(t), newAuthority(t)
	options := func(id string, issuer *authority) Options {
		o := Options{Self: self("c", id), Serve: echo, Version1: Version1{Probe: 2}}
		o.ServerTLS, o.ClientTLS = issuer.configs(t, issuer)
		return o
	}
	server, addr := openUnclosed(t, options("a", ca))
	client, _ := open(t, options("b", ca))
	stranger, _ := open(t, options("s", foreign))
	if _, err := client.Probe(t.Context(), addr, "a"); err != nil {
		t.Errorf("a running node: %v", err)
	}
	if _, err := stranger.Probe(t.Context(), addr, "a"); err == nil || errors.Is(err, ErrDown) {
		t.Errorf("an untrusted certificate: %v", err)
	}
	if _, err := client.Probe(t.Context(), addr, "replaced"); !errors.Is(err, ErrDown) {
		t.Errorf("another node at the address: %v", err)
	}
	_ = server.Close()
	if _, err := client.Probe(t.Context(), addr, "a"); !errors.Is(err, ErrDown) {
		t.Errorf("a closed port: %v", err)
	}
}

func TestAPooledConnectionToAStoppedPeerIsStale(t *testing.T) {
	start := func(id string) *raft.NetworkTransport {
		p, _ := openUnclosed(t, Options{Self: self("c", id)})
		p.AcceptRaft()
		trans := raft.NewNetworkTransportWithLogger(p, 1, time.Minute, hclog.NewNullLogger())
		t.Cleanup(func() { _ = trans.Close() })
		return trans
	}
	a, b := start("a"), start("b")
	vote := func() error {
		return b.RequestVote("a", a.LocalAddr()+"#a", new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
	}
	go func() {
		rpc := <-a.Consumer()
		rpc.Respond(new(raft.RequestVoteResponse), nil)
	}()
	if err := vote(); err != nil {
		t.Fatal(err)
	}
	_ = a.Close()
	if pooled, dialed := vote(), vote(); !IsStale(pooled) || dialed == nil || IsStale(dialed) {
		t.Errorf("from the pool: %v; from a new connection: %v", pooled, dialed)
	}
}
