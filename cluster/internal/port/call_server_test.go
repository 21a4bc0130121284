package port

import (
	"errors"
	"testing"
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
