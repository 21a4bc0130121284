//go:build unix

package testnet

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestAReservedPortServesAgainAndGoesToNobodyElse(t *testing.T) {
	held := map[string]bool{}
	var addr string
	for range 100 {
		addr = Addr(t)
		held[addr] = true
	}
	if len(held) != 100 {
		t.Errorf("100 reservations have %d ports", len(held))
	}
	for range 2 {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("without a listener: %v", err)
		}
	}
	for range 2000 { // each would hit one of the hundred with a chance of 1 in 140
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		if held[l.Addr().String()] {
			t.Fatalf("%s was given away", l.Addr())
		}
	}
}
