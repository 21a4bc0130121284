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
