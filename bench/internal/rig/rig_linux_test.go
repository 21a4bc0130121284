package rig

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

func listen(t *testing.T) *net.TCPListener {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// background runs serve until the test ends.
func background(t *testing.T, serve func(context.Context) error) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := serve(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// dialThrough connects to a server through a new proxy.
func dialThrough(t *testing.T, roundTrip time.Duration, server net.Listener) net.Conn {
	t.Helper()
	front := listen(t)
	background(t, func(ctx context.Context) error {
		return Proxy(ctx, roundTrip, []Route{{front, server.Addr().(*net.TCPAddr).AddrPort()}})
	})
	c, err := net.Dial("tcp", front.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// connected returns the two ends of a connection through a proxy.
func connected(t *testing.T, roundTrip time.Duration) (client, server net.Conn) {
	t.Helper()
	l := listen(t)
	client = dialThrough(t, roundTrip, l)
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

// The bound is a lower one, so a slow machine cannot break it.
func TestProxyDelaysEachDirection(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	from, to := connected(t, roundTrip)
	for i := range 6 {
		begin := time.Now()
		if _, err := from.Write([]byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
		var got [1]byte
		if _, err := to.Read(got[:]); err != nil || got[0] != byte(i) || time.Since(begin) < roundTrip/2 {
			t.Fatalf("message %d arrived as %v after %v, %v", i, got, time.Since(begin), err)
		}
		from, to = to, from
	}
}

func TestProxyKeepsTheOrderOfMoreThanSocketsHold(t *testing.T) {
	client, server := connected(t, time.Millisecond)
	sent, got := make([]byte, 16<<20), make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	if _, err := client.Write(sent); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(server, got); err != nil || !bytes.Equal(sent, got) {
		t.Fatalf("other bytes arrived (%v)", err)
	}
}

func TestProxyPassesOnTheEndAfterTheData(t *testing.T) {
	client, server := connected(t, time.Millisecond)
	_, _ = io.WriteString(client, "last words")
	client.Close()
	if got, err := io.ReadAll(server); err != nil || string(got) != "last words" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestProxyClosesTheClientOfAServerThatIsDown(t *testing.T) {
	down := listen(t)
	down.Close()
	if _, err := dialThrough(t, time.Millisecond, down).Read(make([]byte, 1)); err != io.EOF {
		t.Error(err)
	}
}

func TestResponderAllowsAndCountsEveryRequest(t *testing.T) {
	l := listen(t)
	background(t, func(ctx context.Context) error { return Respond(ctx, l) })
	r, err := load.Run(t.Context(), load.Config{Addr: l.Addr().String(), Command: "THROTTLE k:# 1 1/h", Conns: 3, Pipeline: 2000, Keys: 20_000})
	if err != nil || r.Requests != 20_000 || r.Refused != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	c, err := redis.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Do("CONFIG", "GET", "save"); err != nil {
		t.Fatal(err)
	}
	if info, err := redis.String(c.Do("INFO", "ALL")); err != nil || !strings.Contains(info, "decisions_allowed:20000\r\n") || !strings.Contains(info, "used_cpu_sys:") {
		t.Errorf("%q, %v", info, err)
	}
}
