package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const httpKeys = 10_000

// httpLoad is a load of HTTP/1.1 requests for httpKeys keys in turn, over conns connections.
type httpLoad struct {
	request string // a format, with %d for the number of the key
	status  int    // the status that every response must have
	rate    int    // requests per second; 0 means a closed loop
}

// nginxCheck is the check that nginx sends with docs/gateways/nginx.conf: five headers of its own, and three of its
// caller's. The caller's key completes the request as its ninth header.
const nginxCheck = "GET /check403 HTTP/1.1\r\n" +
	"X-Forwarded-For: 192.0.2.1\r\n" +
	"X-Forwarded-Host: api.example.com\r\n" +
	"X-Forwarded-Method: GET\r\n" +
	"X-Forwarded-Uri: " + nginxURI + "\r\n" +
	"Host: stint\r\n" +
	"User-Agent: " + nginxAgent + "\r\n" +
	"Accept-Encoding: gzip, deflate\r\n" +
	"Accept: application/json\r\n"

const nginxURI, nginxAgent = "/v1/orders?page=2", "python-requests/2.32.3"

// The rules for allowedChecks and deniedChecks. Each has a header of its own, so that one server can have both.
const (
	allowingRule = "- {name: key, key: 'header:X-Api-Key', no-key: pass, limit: token-bucket 1000000 1000000/h}\n"
	denyingRule  = "- {name: trial, key: 'header:X-Trial-Key', no-key: pass, limit: token-bucket 1 1/d}\n"
)

var (
	allowedChecks = httpLoad{request: nginxCheck + "X-Api-Key: key-%d\r\n\r\n", status: http.StatusOK}
	deniedChecks  = httpLoad{request: nginxCheck + "X-Trial-Key: key-%d\r\n\r\n", status: http.StatusForbidden}
	limitCalls    = httpLoad{request: "GET /limit/p1/key-%d HTTP/1.1\r\nHost: localhost\r\n\r\n", status: http.StatusOK}
	gatewayCalls  = httpLoad{request: "GET /check/a HTTP/1.1\r\nHost: api\r\nX-Forwarded-For: 192.0.2.1\r\nX-Api-Key: key-%d\r\n\r\n", status: http.StatusOK}
)

// atRate returns a copy of l that sends rate requests per second. Go's timers fire at most once a millisecond in an
// idle process, so a higher rate sends small bursts.
func (l httpLoad) atRate(rate int) httpLoad {
	l.rate = rate
	return l
}

// createKeys sends one request for each key, which must be allowed. That empties the buckets of denyingRule.
func (l httpLoad) createKeys(ctx context.Context, addr string) error {
	_, err := httpLoad{request: l.request, status: http.StatusOK}.send(ctx, addr, 0)
	return err
}

// send sends the load to a gateway, or directly to stint, for the duration d, and returns the number of requests.
// If d is 0, it sends exactly one request per key.
func (l httpLoad) send(ctx context.Context, addr string, d time.Duration) (requests int, err error) {
	var all sync.WaitGroup
	var next, answered atomic.Int64
	errs, start := make([]error, conns), time.Now()
	// awaitTurn waits until request n is due, and reports whether that request is part of the load.
	awaitTurn := func(n int64) bool {
		switch {
		case d == 0:
			return n < httpKeys
		case l.rate == 0:
			return n == 0 || time.Since(start) < d
		}
		due := time.Duration(n) * time.Second / time.Duration(l.rate)
		time.Sleep(min(due, d) - time.Since(start))
		return due < d
	}
	for i := range errs {
		all.Go(func() {
			c, err := net.DialTimeout("tcp", addr, 10*time.Second)
			errs[i] = err
			if err != nil {
				return
			}
			defer c.Close()
			_ = c.SetDeadline(start.Add(d + time.Minute))
			in := bufio.NewReader(c)
			for errs[i] == nil {
				n := next.Add(1) - 1
				if !awaitTurn(n) {
					return
				}
				_, _ = fmt.Fprintf(c, l.request, n%httpKeys) // a write error also fails the read below
				errs[i] = errors.Join(readDecidedResponse(in, l.status), ctx.Err())
				answered.Add(1)
			}
		})
	}
	all.Wait()
	return int(answered.Load()), cmp.Or(errs...)
}

// readDecidedResponse reads a response, which must have the given status. It must also have a RateLimit header,
// because a gateway that skipped the check would look fast. The function avoids net/http, which would take CPU time
// from the servers under test.
func readDecidedResponse(in *bufio.Reader, status int) error {
	line, err := in.ReadSlice('\n')
	if err == nil && !bytes.HasPrefix(line, []byte("HTTP/1.1 "+strconv.Itoa(status)+" ")) {
		return fmt.Errorf("expected status %d, got %q", status, line)
	}
	decided, length := false, 0
	for err == nil && len(line) > 2 {
		line, err = in.ReadSlice('\n')
		name, value, _ := bytes.Cut(line, []byte(":"))
		decided = decided || bytes.EqualFold(name, []byte("RateLimit"))
		if err == nil && bytes.EqualFold(name, []byte("Content-Length")) {
			length, err = strconv.Atoi(string(bytes.TrimSpace(value)))
		}
	}
	if err != nil {
		return err
	}
	if !decided {
		return errors.New("a response has no RateLimit header: stint did not check the request")
	}
	_, err = in.Discard(length)
	return err
}
