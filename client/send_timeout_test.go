package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/conn"
)

// wantTimeout checks that a call gives up after the given time, and that its error names that time.
func wantTimeout(t *testing.T, after time.Duration, call func() error) {
	t.Helper()
	began := time.Now()
	err := call()
	took := time.Since(began)
	namesTime := strings.HasSuffix(fmt.Sprint(err), fmt.Sprint("no reply within ", after))
	if took != after || !errors.Is(err, ErrUnavailable) || !namesTime {
		t.Errorf("after %v: %v; want a timeout after %v", took, err, after)
	}
}

func checkOnce(ctx context.Context, c *Client) error {
	_, err := c.Limit(ctx, "api", "k")
	return err
}

func dialDeadHost(ctx context.Context, network, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
}

// dialDeafPeer returns a connection on which writes block.
func dialDeafPeer(context.Context, string, string) (net.Conn, error) {
	pipe, _ := net.Pipe()
	return pipe, nil
}

// dialMutePeer returns a connection on which writes succeed and reads block.
func dialMutePeer(context.Context, string, string) (net.Conn, error) {
	pipe, _ := net.Pipe()
	return discardingConn{pipe}, nil
}

type discardingConn struct{ net.Conn }

func (discardingConn) Write(b []byte) (int, error) { return len(b), nil }

func TestEachStageWaitsForTimeout(t *testing.T) {
	stages := map[string]struct {
		dial func(context.Context, string, string) (net.Conn, error)
		tls  *tls.Config
	}{
		"dial":  {dial: dialDeadHost},
		"write": {dial: dialDeafPeer},
		"HELLO": {dial: dialMutePeer},
		"reply": {},
		"TLS":   {dial: dialMutePeer, tls: new(tls.Config)},
	}
	grant := func(ctx context.Context, c *Client) error {
		_, err := c.Grant(ctx, "quota", "k", 1, "order")
		return err
	}
	const long = 20 * time.Second
	calls := map[string]struct {
		options Options
		call    func(context.Context, *Client) error
		after   time.Duration
	}{
		"default": {Options{}, checkOnce, time.Second},
		"check":   {Options{Timeout: long}, checkOnce, long},
		"Retry":   {Options{Timeout: long, Retry: 5 * time.Second}, checkOnce, long},
		"grant":   {Options{Timeout: long}, grant, long},
	}
	for stage, stall := range stages {
		for name, test := range calls {
			t.Run(stage+"/"+name, func(t *testing.T) {
				test.options.TLS = stall.tls
				bubbleWithDefaults(t, test.options, always(silence{}), func(t *testing.T, f *fake, c *Client) {
					f.network = stall.dial
					wantTimeout(t, test.after, func() error { return test.call(t.Context(), c) })
				})
			})
		}
	}
}

func TestSlowRepliesArriveWithinALongTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		key   string
		calls int
	}{
		"in a pipeline":      {"k", conn.EagerTrips + 2},
		"behind a full pool": {strings.Repeat("k", conn.MaxBatchedArgument+1), conn.PoolSize() + 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Options{Timeout: 2 * time.Minute}, always(late(40*time.Second)), func(t *testing.T, _ *fake, c *Client) {
				isolatePooledTimers(t)
				var callers sync.WaitGroup
				for range test.calls {
					callers.Go(func() {
						if r, err := c.Throttle(t.Context(), test.key, 10, "100/m"); err != nil || !r.Allowed {
							t.Errorf("got %+v, %v", r, err)
						}
					})
				}
				callers.Wait()
			})
		})
	}
}

func TestAnEarlierTimeoutNamesItsOwnTime(t *testing.T) {
	const long = 20 * time.Second
	t.Run("the caller's deadline", func(t *testing.T) {
		bubble(t, Options{Timeout: long}, always(silence{}), func(t *testing.T, _ *fake, c *Client) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			wantTimeout(t, 3*time.Second, func() error { return checkOnce(ctx, c) })
		})
	})
	t.Run("a second for each dead host", func(t *testing.T) {
		bubble(t, Options{Timeout: long, Addrs: []string{"a:1", "b:1"}}, always(yes), func(t *testing.T, f *fake, c *Client) {
			f.network = dialDeadHost
			wantTimeout(t, 2*time.Second, func() error { return checkOnce(t.Context(), c) })
		})
	})
	t.Run("ReadTimeout of Options.Redis", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, always(silence{}))
			r := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1", Dialer: f.dial, Protocol: 2, DisableIdentity: true, ContextTimeoutEnabled: true, ReadTimeout: 3 * time.Second})
			defer r.Close()
			c, err := New(Options{Redis: r, Timeout: long, Retry: -1})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			wantTimeout(t, 3*time.Second, func() error { return checkOnce(t.Context(), c) })
		})
	})
}
