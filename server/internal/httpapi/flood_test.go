package httpapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/stint-dev/stint/server/internal/envoy/rls"
)

const (
	callPath  = EnvoyPath + "ShouldRateLimit"
	checkPath = "/grpc.health.v1.Health/Check"
	watchPath = "/grpc.health.v1.Health/Watch"
)

// flooded is the HTTP or the gRPC port in virtual time, with the token "secret".
type flooded struct {
	*testing.T
	l        *pipes
	h        *Handler
	shutdown func(context.Context) error
	decide   func()       // what a call does
	calls    atomic.Int64 // that are being decided
	heap     uint64       // at the start
}

func (f *flooded) wantReported(cause string) {
	f.Helper()
	if maps.Collect(f.h.Asker.Wiring.All())[cause] == 0 {
		f.Errorf("the cause %s is not counted", cause)
	}
}

// onPorts runs a test on "http" and on "grpc". The gRPC port takes 8 connections.
func onPorts(t *testing.T, ports string, test func(*flooded)) {
	for port := range strings.FieldsSeq(ports) {
		t.Run(port, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, f := newHandler(t), &flooded{T: t, l: newPipes(), decide: func() {}}
				f.h = h
				h.Token.Set([]byte("secret"))
				h.Log = slog.New(slog.DiscardHandler)
				service := rls.Service{Wiring: &h.Asker.Wiring, Log: h.Log, Call: func(context.Context, []byte) ([]byte, error) {
					f.calls.Add(1)
					defer f.calls.Add(-1)
					f.decide()
					return nil, nil
				}}
				if port == "http" {
					h.Envoy = service.Handler()
					f.shutdown = serve(f.l, nil, h, h.Log).Shutdown
				} else {
					f.shutdown = rls.ServeOn(f.l, nil, rls.Options{Service: service, Token: &h.Token, NotServing: func() string { return "" }, MaxConns: 8}).Shutdown
				}
				f.heap = liveHeap()
				defer func() { _ = f.shutdown(t.Context()) }()
				test(f)
			})
		})
	}
}

func liveHeap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // which empties the pools
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (f *flooded) wantHeapBelow(kib int64) {
	f.Helper()
	synctest.Wait()
	if grown := int64(liveHeap()) - int64(f.heap); grown > kib<<10 {
		f.Errorf("the heap has grown by %d KiB, want at most %d", grown>>10, kib)
	}
}

// rawClient speaks HTTP/2 without regard to the server's limits.
type rawClient struct {
	*http2.Framer
	conn    net.Conn
	token   string
	block   bytes.Buffer
	encoder *hpack.Encoder
	last    uint32 // stream

	mu     sync.Mutex
	ends   map[string]int // how streams have ended: a grpc-status, an HTTP status or the code of a reset
	closed bool
}

func (f *flooded) connect(token string) *rawClient {
	c := &rawClient{conn: f.l.dial(), token: token, ends: map[string]int{}}
	c.Framer, c.encoder = http2.NewFramer(c.conn, nil), hpack.NewEncoder(&c.block)
	go c.read()
	_, _ = io.WriteString(c.conn, http2.ClientPreface)
	_ = c.WriteSettings()
	synctest.Wait()
	_ = c.WriteSettingsAck()
	return c
}

func (c *rawClient) read() {
	in := http2.NewFramer(nil, c.conn)
	in.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for {
		frame, err := in.ReadFrame()
		c.mu.Lock()
		switch frame := frame.(type) {
		case *http2.RSTStreamFrame:
			c.ends[frame.ErrCode.String()]++
		case *http2.PingFrame:
			if !frame.IsAck() {
				go http2.NewFramer(c.conn, nil).WritePing(true, frame.Data)
			}
		case *http2.GoAwayFrame:
			c.ends["GOAWAY"]++
		case *http2.MetaHeadersFrame:
			for _, field := range frame.Fields {
				if field.Name == "grpc-status" || (field.Name == ":status" && field.Value != "200") {
					c.ends[field.Value]++
				}
			}
		}
		c.closed = err != nil
		c.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// ended returns how many streams have ended in one of these ways, once the server has nothing more to do.
func (c *rawClient) ended(ways ...string) (n int) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, way := range ways {
		n += c.ends[way]
	}
	return n
}

func (c *rawClient) isClosed() bool {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// open begins a call, with a deadline that is far away.
func (c *rawClient) open(path string) error {
	c.block.Reset()
	for _, field := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", "stint"},
		{"content-type", "application/grpc"}, {"grpc-timeout", "100H"}, {"x-stint-token", c.token},
	} {
		_ = c.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}
	c.last += 1 + c.last%2
	return c.WriteHeaders(http2.HeadersFrameParam{StreamID: c.last, BlockFragment: c.block.Bytes(), EndHeaders: true})
}

// announce sends the beginning of a message of n bytes, and ends the call if that is all of it.
func (c *rawClient) announce(n uint32) error {
	return c.WriteData(c.last, n == 0, binary.BigEndian.AppendUint32([]byte{0}, n))
}

func (c *rawClient) call(path string) error {
	_ = c.open(path) // the next write fails too
	return c.announce(0)
}

// wantServed shows that the port still serves others.
func (f *flooded) wantServed() {
	f.Helper()
	c := f.connect("secret")
	defer c.conn.Close()
	if err := c.call(callPath); err != nil || c.ended("0") != 1 {
		f.Errorf("another client is not served: %v %v", err, c.ends)
	}
}

// No virtual time passes in these tests unless they say so: each refusal comes at once.

func TestAnOversizedMessageIsRefusedByItsLength(t *testing.T) {
	onPorts(t, "http grpc", func(f *flooded) {
		c := f.connect("secret")
		defer c.conn.Close()
		for i, n := range []uint32{rls.MaxMessage + 1, 1 << 30, 1<<32 - 1} {
			_, _ = c.open(callPath), c.announce(n)
			if c.ended("8") != i+1 {
				f.Fatalf("%d bytes: %v", n, c.ends)
			}
		}
		for sent, piece := 0, make([]byte, 16<<10); sent < 16<<20 && c.WriteData(c.last, false, piece) == nil; { // all the same
			sent += len(piece)
		}
		f.wantHeapBelow(2048)
		f.wantServed()
	})
}

func TestAMessageInTinyFramesTakesLittleMemory(t *testing.T) {
	onPorts(t, "http grpc", func(f *flooded) {
		c := f.connect("secret")
		defer c.conn.Close()
		_, _ = c.open(callPath), c.announce(2001)
		for range 2000 {
			_ = c.WriteData(c.last, false, []byte{0})
			synctest.Wait()
		}
		f.wantHeapBelow(2048)
		_ = c.WriteData(c.last, true, []byte{0})
		if c.ended("0") != 1 {
			f.Errorf("the call ends with %v", c.ends)
		}
	})
}

func TestStreamsThatNeverSendAreLimitedAndExpire(t *testing.T) {
	onPorts(t, "http grpc", func(f *flooded) {
		c := f.connect("secret")
		defer c.conn.Close()
		for range 2000 {
			_ = c.open(callPath)
		}
		if n := c.ended("REFUSED_STREAM", "PROTOCOL_ERROR"); n != 2000-maxStream {
			f.Errorf("%d streams are refused, want all but %d: %v", n, maxStream, c.ends)
		}
		f.wantHeapBelow(4096)
		f.wantServed()
		<-time.After(readTimeout)
		if n := c.ended("4", "14"); n != maxStream {
			f.Errorf("%d streams have expired, want %d: %v", n, maxStream, c.ends)
		}
		_ = c.call(callPath)
		if c.ended("0") != 1 {
			f.Errorf("the next call: %v", c.ends)
		}
	})
}

// Resets cost the client nothing, while each call waits for a quorum.
func TestRapidResetsStartNoMoreCallsThanStreams(t *testing.T) {
	onPorts(t, "http grpc", func(f *flooded) {
		quorum := make(chan struct{})
		f.decide = func() { <-quorum }
		c := f.connect("secret")
		_ = c.conn.SetWriteDeadline(time.Now().Add(time.Millisecond)) // passes only if the server stops reading
		sent := 0
		for ; sent < 20_000 && c.call(callPath) == nil && c.ended("GOAWAY") == 0; sent++ {
			_ = c.WriteRSTStream(c.last, http2.ErrCodeCancel)
		}
		if n := f.calls.Load(); n != maxStream || sent > 10*maxStream {
			f.Errorf("%d calls are being decided, want %d; the server has taken %d", n, maxStream, sent)
		}
		f.wantHeapBelow(4096)
		close(quorum)
		_ = c.conn.Close()
		f.wantServed()
	})
}

func TestCallsWithoutTheTokenLeaveNothingBehind(t *testing.T) {
	onPorts(t, "grpc", func(f *flooded) {
		c, sent := f.connect(""), 0
		for ; sent < 20_000 && c.call(callPath) == nil; sent++ {
			synctest.Wait()
		}
		if n := c.ended("16"); n < sent-1 || n == 0 || !c.isClosed() {
			f.Errorf("%d of %d calls are refused, closed: %v", n, sent, c.closed)
		}
		f.wantReported("anonymous")
		f.wantHeapBelow(512)
		f.wantServed()
	})
}

func TestKeepalivePingsAreWelcome(t *testing.T) {
	onPorts(t, "http grpc", func(f *flooded) {
		c := f.connect("secret")
		defer c.conn.Close()
		for range 20 {
			_ = c.WritePing(false, [8]byte{})
			<-time.After(time.Millisecond)
		}
		_ = c.call(callPath)
		if c.ended("0") != 1 {
			f.Errorf("after the pings: %v, closed: %v", c.ends, c.closed)
		}
	})
}

func TestIdleGRPCConnectionsMakeRoom(t *testing.T) {
	onPorts(t, "grpc", func(f *flooded) {
		busy, idle := f.connect("secret"), f.connect("")
		defer busy.conn.Close()
		<-time.After(time.Minute)
		_ = busy.call(callPath)
		begun := time.Now()
		for range 7 {
			defer f.connect("").conn.Close()
		}
		if !idle.isClosed() || busy.isClosed() {
			f.Errorf("closed: the idle one %v, the busy one %v", idle.closed, busy.closed)
		}
		f.wantReported("connections")
		f.wantServed()
		if time.Since(begun) > 2*time.Second {
			f.Errorf("a client has waited %v", time.Since(begun))
		}
	})
}

func TestAPanicFailsOneCall(t *testing.T) {
	onPorts(t, "http grpc", func(f *flooded) {
		f.decide = sync.OnceFunc(func() { panic("a fault") })
		c := f.connect("secret")
		defer c.conn.Close()
		_ = c.call(callPath)
		if c.ended("13") != 1 {
			f.Errorf("%v", c.ends)
		}
		f.decide = func() {}
		f.wantServed()
	})
}

func TestAShutdownAnswersCallsInFlightUntilItsContextEnds(t *testing.T) {
	for takes, answered := range map[time.Duration]int{time.Second: 1, 8 * time.Second: 0} {
		onPorts(t, "http grpc", func(f *flooded) {
			f.decide = func() { <-time.After(takes) }
			c := f.connect("secret")
			_ = c.call(callPath)
			synctest.Wait()
			ctx, cancel := context.WithTimeout(f.Context(), 3*time.Second)
			defer cancel()
			begun := time.Now()
			if err := f.shutdown(ctx); (err == nil) != (answered == 1) || c.ended("0") != answered || !c.isClosed() || time.Since(begun) > 3*time.Second {
				f.Errorf("a call of %v: %v after %v, %v, closed: %v", takes, err, time.Since(begun), c.ends, c.closed)
			}
			<-time.After(takes) // for the call to end
		})
	}
}
