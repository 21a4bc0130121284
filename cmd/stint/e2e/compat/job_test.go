//go:build compat && unix

package compat

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"
)

// TestBatchJob starts more calls at once than a distant server decides within the default timeout.
// The packages must complete that job, and fail no call as overloaded.
func TestBatchJob(t *testing.T) {
	const calls = 20_000
	t.Parallel()
	for name, l := range languages {
		parallel(t, name, func(t *testing.T) {
			dependencies := l.installDependencies(t)
			run := l.preparePackage(t, current, dependencies)
			n := newNode(t, "single", noRules...).start(current)
			n.do(fmt.Sprintf("POLICY SET batch calendar-window %d lifetime", 2*calls))
			distant := startDelayProxy(t, n.addr, 50*time.Millisecond)
			if _, err := run("job"+l.extension, distant, strconv.Itoa(calls)); err != nil {
				t.Error(err)
			}
			n.expect("LIMIT batch acme PEEK", fmt.Sprintf("[1 %d %d ", 2*calls, calls))
		})
	}
}

// startDelayProxy returns the address of a proxy that adds delay to each round trip to target.
func startDelayProxy(t *testing.T, target string, delay time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var wg sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				t.Error(err)
				_ = client.Close()
				return
			}
			wg.Go(func() {
				defer server.Close()
				_, _ = io.Copy(server, client)
			})
			wg.Go(func() {
				defer client.Close()
				copyDelayed(client, server, delay)
			})
		}
	})
	return listener.Addr().String()
}

// copyDelayed goes on reading while earlier chunks wait, so that the delay does not limit the throughput.
func copyDelayed(dst io.Writer, src io.Reader, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer close(chunks)
		buf := make([]byte, 64<<10)
		for {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			chunks <- chunk{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		_, _ = dst.Write(c.data)
	}
}
