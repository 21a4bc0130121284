package port

import (
	"errors"
	"testing"
)

func TestOnlyAMissingProcessIsDown(t *testing.T) {
	ca, foreign := newAuthority(t), newAuthority(t)
	options := func(id string, issuer *authority) Options {
		o := Options{Self: self("c", id), Serve: echo, ProbeKind: 2}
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
