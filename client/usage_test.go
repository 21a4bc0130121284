package client

import (
	"errors"
	"testing"
	"time"
)

func TestAGapInTheUsageIsAnErrorInEveryMode(t *testing.T) {
	const gap = failure("USAGEGAP the period overlaps gap 1")
	for _, mode := range []Mode{Error, Open, Closed, Local} {
		bubble(t, Options{Mode: mode, Retry: time.Second, Failures: 1}, always(gap), func(t *testing.T, f *fake, c *Client) {
			periods, err := c.Usage(t.Context(), "p", "k")
			if periods != nil || err == nil || err.Error() != string(gap) {
				t.Errorf("mode %v: Usage = %v, %v", mode, periods, err)
			}
			if errors.Is(err, ErrUnavailable) || len(f.took()) != 1 || c.Stats().Active {
				t.Errorf("mode %v: the gap is taken for an outage", mode)
			}
		})
	}
}

func TestUsageRowsOfEachRelease(t *testing.T) {
	for _, test := range []struct {
		more []any
		want Period
	}{
		{nil, Period{}},
		{[]any{5, 2, nil, 3}, Period{Granted: 5, Overage: 2, Kept: 3}},
		{[]any{0, 0, 0, -3, "later"}, Period{SettledKnown: true, Kept: -3}},
	} {
		row := append([]any{"lifetime", 0, -1, 0, 0, 0, 0}, test.more...)
		test.want.Date = "lifetime"
		test.want.Start = time.UnixMilli(0).UTC()
		bubble(t, Options{}, always([]any{row}), func(t *testing.T, _ *fake, c *Client) {
			if got, err := c.Usage(t.Context(), "p", "k"); err != nil || got[0] != test.want {
				t.Errorf("%v is read as %+v, %v", row, got, err)
			}
		})
	}
}
