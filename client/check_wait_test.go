package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWait(t *testing.T) {
	refused := func(wait time.Duration) Result { return Result{RetryAfter: wait} }
	allowed := Result{Allowed: true}
	fault := errors.New("fault")
	for _, test := range []struct {
		name              string
		answers           []Result // the last one is given again and again
		err               error
		deadline, longest time.Duration
		asked             int
		least, most       time.Duration
		want              Result
	}{
		{"allowed at once", []Result{allowed}, nil, 0, 0, 1, 0, 0, allowed},
		{"as long as it says, or up to a tenth longer", []Result{refused(time.Second), refused(2 * time.Second), allowed}, nil, 0, 0, 3, 3 * time.Second, 3300 * time.Millisecond, allowed},
		{"never", []Result{refused(Never)}, nil, 0, 0, 1, 0, 0, refused(Never)},
		{"beyond the deadline", []Result{refused(time.Second)}, nil, time.Second, 0, 1, 0, 0, refused(time.Second)},
		{"beyond the longest wait", []Result{refused(time.Second)}, nil, time.Minute, time.Second, 1, 0, 0, refused(time.Second)},
		{"up to the longest wait", []Result{refused(time.Second)}, nil, 0, 3500 * time.Millisecond, 4, 3 * time.Second, 3300 * time.Millisecond, refused(time.Second)},
		{"no jitter past the deadline", []Result{refused(time.Second), allowed}, nil, time.Second + 1, 0, 2, time.Second, time.Second + 1, allowed},
		{"no wait is no spinning", []Result{refused(0), refused(0), allowed}, nil, 0, 0, 3, 2 * time.Millisecond, 3 * time.Millisecond, allowed},
		{"a delay", []Result{{Allowed: true, Delay: time.Second}}, nil, 0, time.Second, 1, time.Second, time.Second, allowed},
		{"a delay beyond the bound", []Result{{Allowed: true, Delay: 3 * time.Second}}, nil, 0, time.Second, 1, 0, 0, Result{RetryAfter: 2 * time.Second, Reason: "quota"}},
		{"open is no turn", []Result{{Allowed: true, Reason: "open"}, allowed}, nil, 0, 0, 2, time.Second / 2, time.Second, allowed},
		{"an error", []Result{{}}, fault, 0, 0, 1, 0, 0, Result{}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				if test.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.deadline)
					defer cancel()
				}
				began, asked := time.Now(), 0
				got, err := Wait(ctx, test.longest, func(context.Context) (Result, error) {
					asked++
					return test.answers[min(asked, len(test.answers))-1], test.err
				})
				if took := time.Since(began); got != test.want || err != test.err || asked != test.asked || took < test.least || took > test.most {
					t.Errorf("got %+v, %v after %d questions and %v", got, err, asked, took)
				}
			})
		})
	}
}

func TestWaitEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		began := time.Now()
		_, err := Wait(ctx, 0, func(context.Context) (Result, error) { return Result{RetryAfter: time.Hour}, nil })
		if !errors.Is(err, context.Canceled) || time.Since(began) != time.Second {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}
