package client

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func TestRefundIsRetriedLikeACheck(t *testing.T) {
	for name, x := range map[string]struct {
		retry   time.Duration
		replies []any
		withID  []bool
		failed  bool
	}{
		"a lost reply":                {time.Second, []any{hangUp{}, yes}, []bool{true, true}, false},
		"no retries":                  {-1, []any{hangUp{}}, []bool{false}, true},
		"no memory for the ID":        {time.Second, []any{full, yes}, []bool{true, false}, false},
		"full after a lost reply":     {time.Second, []any{lostReply, full}, []bool{true, true}, true},
		"a lost reply without the ID": {time.Second, []any{full, lostReply}, []bool{true, false}, true},
		"invalid":                     {time.Second, []any{failure("WRONGTYPE no")}, []bool{true}, true},
	} {
		bubble(t, Options{Retry: x.retry}, nil, func(t *testing.T, f *fake, c *Client) {
			charge := mustCharge(t, f, c)
			f.set(false, inTurn(x.replies...))
			r, err := c.Refund(t.Context(), "p:secret", 2, Of(*charge))
			var withID []bool
			for _, sent := range takeRefunds(t, f) {
				withID = append(withID, sent.id != "")
			}
			if !slices.Equal(withID, x.withID) || (err != nil) != x.failed || r.Allowed == x.failed {
				t.Errorf("%s: got %+v, %v; attempts with an ID: %v", name, r, err, withID)
			}
		})
	}
}

func TestARetriedRefundKeepsItsIDAndAges(t *testing.T) {
	bubble(t, Options{Mode: Open, Retry: 5 * time.Second}, nil, func(t *testing.T, f *fake, c *Client) {
		charge := mustCharge(t, f, c)
		f.set(false, always(lostReply))
		_, err := c.Refund(t.Context(), "p:secret", 2, Of(*charge))
		sent := takeRefunds(t, f)
		first, last := sent[0], sent[len(sent)-1]
		if !errors.Is(err, ErrUnavailable) || last.id != first.id || last.age < 4*time.Second || first.ttl != 35*time.Second || last.ttl < resentTTL {
			t.Errorf("got %v; the first attempt is %+v, and the last %+v", err, first, last)
		}
	})
}
