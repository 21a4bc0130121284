package client

import (
	"errors"
	"testing"
	"time"
)

// TestModes: every way of having no decision is answered by the mode, within the
// time, and nothing was sent twice.
func TestModes(t *testing.T) {
	reasons := map[string]struct {
		answer  func([]string) any
		took    time.Duration
		sent    int
		unknown int64
	}{
		"silence":       {always(silence{}), 50 * time.Millisecond, 1, 1},
		"late":          {always(late(60 * time.Millisecond)), 50 * time.Millisecond, 1, 1},
		"hang up":       {always(hangUp{}), 0, 1, 1},
		"CLUSTERDOWN":   {always(failure("CLUSTERDOWN no leader")), 0, 1, 0},
		"INDETERMINATE": {always(failure("INDETERMINATE outcome unknown: x")), 0, 1, 1},
		"NOAUTH":        {always(failure("NOAUTH Authentication required.")), 0, 1, 0},
		"LOADING":       {always(failure("LOADING")), 0, 1, 0},
		"refused":       {nil, 0, 0, 0},
	}
	modes := map[Mode]Result{
		Open:   {Allowed: true, Granted: 1, Limit: 10, Reason: "open"},
		Closed: {Limit: 10, RetryAfter: time.Second, Reason: "closed"},
		// A share of 3 for one of three.
		Local: {Allowed: true, Granted: 1, Limit: 3, Remaining: 2, ResetAfter: 1800 * time.Millisecond, Reason: "local"},
		Error: {},
	}
	for name, reason := range reasons {
		for mode, want := range modes {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				bubble(t, Options{Mode: mode, Instances: 3}, reason.answer, func(t *testing.T, f *fake, c *Client) {
					f.set(reason.answer == nil, reason.answer)
					began := time.Now()
					got, err := throttle(t, c)
					if took := time.Since(began); took != reason.took {
						t.Errorf("took %v", took)
					}
					if got != want || (err != nil) != (mode == Error) || (err != nil && !errors.Is(err, ErrUnavailable)) {
						t.Errorf("got %+v, %v, want %+v", got, err, want)
					}
					time.Sleep(time.Minute) // whatever would resend has done so
					if sent := f.took(); len(sent) != reason.sent {
						t.Errorf("sent %q", sent)
					}
					s := c.Stats()
					if s.Undecided != 1 || s.Late+s.Failed != 1 || s.Unknown != reason.unknown || s.Active {
						t.Errorf("counted %+v", s)
					}
				})
			})
		}
	}
}
