package client

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// leaseGrant is a reply of LIMIT that grants the lease x.
var leaseGrant = []any{1, 9, 8, 0, 600, "ok", "x"}

func TestARetriedLeaseIsEndedBySettle(t *testing.T) {
	ctx := context.Background() // that of t is outside the bubbles
	limit := func(options ...Option) func(*Client) {
		return func(c *Client) { _, _ = c.Limit(ctx, "p", "k", options...) }
	}
	all := func(options ...Option) func(*Client) {
		return func(c *Client) { _, _, _ = c.LimitAll(ctx, For("p", "k", options...)) }
	}
	acquire := func(c *Client) { _, _ = c.Acquire(ctx, "p:k", 9, time.Minute) }
	allGrant := []any{1, -1, 0, []any{append([]any{"p"}, leaseGrant...)}}
	for name, x := range map[string]struct {
		take    func(*Client)
		replies []any
		want    string
	}{
		"Acquire":         {acquire, []any{silence{}, []any{1, 9, 8, 0, 600, "x"}}, "SETTLE p:k x 0"},
		"Limit":           {limit(), []any{silence{}, leaseGrant}, "SETTLE p:k x 0"},
		"LimitAll":        {all(), []any{hangUp{}, allGrant}, "SETTLE p:k x 0"},
		"the middleware":  {all(func(q *checkParams) { q.setRandomID(rand.Text()) }), []any{hangUp{}, allGrant}, "SETTLE p:k x 0"},
		"one attempt":     {limit(), []any{leaseGrant}, "RELEASE p:k x"},
		"the caller's ID": {limit(ID("x")), []any{silence{}, leaseGrant}, "RELEASE p:k x"},
	} {
		bubble(t, Options{Retry: time.Second}, inTurn(append(x.replies, 1, 0)...), func(t *testing.T, f *fake, c *Client) {
			x.take(c)
			f.took()
			for _, want := range []bool{true, false} {
				if ok, err := c.Release(t.Context(), "p:k", "x"); ok != want || err != nil {
					t.Errorf("%s: Release = %v, %v; want %v", name, ok, err, want)
				}
			}
			if sent := f.took(); !slices.Equal(sent, []string{x.want, "RELEASE p:k x"}) {
				t.Errorf("%s: sent %q", name, sent)
			}
		})
	}
}

func TestReleaseWhenSettleFails(t *testing.T) {
	bubble(t, Options{Retry: time.Second}, nil, func(t *testing.T, f *fake, c *Client) {
		take := func() {
			f.set(false, inTurn(hangUp{}, leaseGrant))
			_, _ = c.Limit(t.Context(), "p", "k")
		}
		release := func(answer func([]string) any) (string, bool, error) {
			f.took()
			f.set(false, answer)
			ok, err := c.Release(t.Context(), "p:k", "x")
			return strings.Join(slices.Compact(f.took()), "; "), ok, err
		}
		for _, text := range []string{"NOPERM no permissions to run the 'settle' command", "OOM full"} {
			take()
			if sent, ok, err := release(inTurn(failure(text), 1)); !ok || err != nil || sent != "SETTLE p:k x 0; RELEASE p:k x" {
				t.Errorf("%s: Release = %v, %v, and sent %s", text, ok, err, sent)
			}
		}
		take()
		if sent, _, err := release(always(failure("CLUSTERDOWN no leader"))); !errors.Is(err, ErrUnavailable) || sent != "SETTLE p:k x 0" {
			t.Errorf("in an outage: %v, and sent %s", err, sent)
		}
		if sent, ok, err := release(always(0)); ok || err != nil || sent != "SETTLE p:k x 0" {
			t.Errorf("after the outage, expired: Release = %v, %v, and sent %s", ok, err, sent)
		}
	})
}

func TestRetriedLeasesAreBounded(t *testing.T) {
	var l retriedLeases
	for i := range maxRetriedLeases + 1 {
		l.add(leaseName{"k", strconv.Itoa(i)})
	}
	if len(l.set) != maxRetriedLeases || !l.remove(leaseName{"k", strconv.Itoa(maxRetriedLeases)}) {
		t.Errorf("%d are kept, or not the latest", len(l.set))
	}
}
