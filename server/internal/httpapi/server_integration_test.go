//go:build integration

package httpapi

import (
	"bufio"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestIdleConnectionsMakeRoom opens more connections than there may be, each of which has asked once.
func TestIdleConnectionsMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipes()
		s := serve(l, nil, newHandler(t, "api 9999 1/s"), slog.New(slog.DiscardHandler))
		var open []net.Conn
		begun := time.Now()
		for range MaxConns + 10 {
			c := l.dial()
			_, _ = io.WriteString(c, "GET /limit/api/k HTTP/1.1\r\nHost: localhost\r\n\r\n")
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil || resp.StatusCode != http.StatusOK {
				t.Fatalf("connection %d: %v %v", len(open), resp, err)
			}
			_ = resp.Body.Close()
			open = append(open, c)
		}
		if took := time.Since(begun); took > 2*time.Second {
			t.Errorf("the last ones waited %v", took)
		}
		for _, c := range open {
			_ = c.Close()
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestResetsAreBounded opens HTTP/2 requests and resets each at once, which costs the client nothing, while
// no answer can be made.
func TestResetsAreBounded(t *testing.T) {
	h := newHandler(t)
	var now, most atomic.Int64
	release := make(chan struct{})
	h.Envoy = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if n := now.Add(1); n > most.Load() {
			most.Store(n)
		}
		<-release
		now.Add(-1)
	})
	s, err := Serve(t.Context(), "127.0.0.1:0", nil, h, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", s.Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	frame := func(kind, flags byte, stream uint32, payload string) []byte {
		b := []byte{0, byte(len(payload) >> 8), byte(len(payload)), kind, flags}
		return append(binary.BigEndian.AppendUint32(b, stream), payload...)
	}
	// :method POST, :scheme http, and :path and :authority written out.
	fields := "\x83\x86\x04" + string(rune(len(EnvoyPath))) + EnvoyPath + "\x01\x01x"
	said := make(chan string)
	go func() {
		all, _ := io.ReadAll(c) // until the server has enough
		said <- string(all)
	}()
	_, err = c.Write(append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), frame(4, 0, 0, "")...))
	for stream := uint32(1); stream < 100_000 && err == nil; stream += 2 {
		_, err = c.Write(append(frame(1, 5, stream, fields), frame(3, 0, stream, "\x00\x00\x00\x08")...))
	}
	calm := regexp.MustCompile(`(?s)\x00\x00\x08\x07\x00{5}.{4}\x00\x00\x00\x0b`) // GOAWAY with ENHANCE_YOUR_CALM
	if got := <-said; !calm.MatchString(got) {
		t.Errorf("the client may go on: %q", got)
	}
	close(release)
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	if n := most.Load(); n < 1 || n > maxStream {
		t.Errorf("%d requests were served at a time, want 1 to %d", n, maxStream)
	}
}
