package client

import (
	"errors"
	"strings"
	"testing"
)

// TestCallersFaultIsAnError in every mode, and says nothing against the server.
func TestCallersFaultIsAnError(t *testing.T) {
	for text, is := range map[string]error{
		"ERR invalid rate '5/x': want N": nil, "WRONGTYPE another kind": nil,
		"ERR unknown policy 'x'": ErrUnknownPolicy, "OOM the memory limit is reached": ErrOOM,
	} {
		for mode := Error; mode <= Local; mode++ {
			t.Run(text[:6]+mode.String(), func(t *testing.T) {
				bubble(t, Options{Mode: mode, Failures: 1}, always(failure(text)), func(t *testing.T, _ *fake, c *Client) {
					for range 3 {
						if r, err := throttle(t, c); err == nil || err.Error() != text || r != (Result{}) || (is != nil && !errors.Is(err, is)) {
							t.Errorf("got %+v, %v", r, err)
						}
					}
					if s := c.Stats(); s.Invalid != 3 || s.Active {
						t.Errorf("counted %+v", s)
					}
				})
			})
		}
	}
}

// TestOlderServerMustBeUpgraded has the replies of release 0.4.
func TestOlderServerMustBeUpgraded(t *testing.T) {
	bubble(t, Options{}, nil, func(t *testing.T, f *fake, c *Client) {
		ctx := t.Context()
		override := func(limit string) func() error {
			return func() error { return c.Override(ctx, "q", "k", limit, 0, "") }
		}
		check := func() error { return errorOf(c.Limit(ctx, "q@pro", "k")) }
		const arity = "ERR wrong number of arguments for 'override|del' command: OVERRIDE DEL policy key [KEEPDAY]"
		for _, test := range []struct {
			call    func() error
			reply   failure
			is      error
			upgrade bool
		}{
			{func() error { return errorOf(c.Grant(ctx, "q", "k", 5, "a")) }, "ERR unknown command 'GRANT', with args beginning with: 'q' ", ErrUnsupported, true},
			{override("100 month"), "ERR invalid option 'KEEPBLOCK': want FOR, NOTE, TZ or DAY", ErrUnsupported, true},
			{override("+500"), "ERR invalid limit '+500': want a whole number from 1 to 9007199254740991", ErrUnsupported, true},
			{override("x5"), "ERR invalid override 'x5': want OPEN, BLOCK, DAY, or limit and period as for calendar-window", ErrUnsupported, true},
			{func() error { return errorOf(c.Unblock(ctx, "q", "k")) }, arity, ErrUnsupported, true},
			{func() error { return errorOf(c.EndOverride(ctx, "q", "k")) }, arity, ErrUnsupported, true},
			{check, "ERR unknown policy 'q@pro': create it with POLICY SET", ErrUnknownPolicy, true},
			// A new server rejects these:
			{check, "ERR unknown policy 'q': create it with POLICY SET", ErrUnknownPolicy, false},
			{override("x0"), "ERR invalid raise 'x0': want x or + and a whole number", nil, false},
			{override("xl"), "ERR invalid override 'xl': want OPEN, BLOCK, xN, +N", nil, false},
		} {
			f.set(false, always(test.reply))
			err := test.call()
			if err == nil || (test.is != nil && !errors.Is(err, test.is)) || strings.Contains(err.Error(), "upgrade the server") != test.upgrade {
				t.Errorf("after %q: %v", test.reply, err)
			}
		}
	})
}
