package client

import (
	"errors"
	"testing"
)

func TestDenialsOfPlansInAnOutage(t *testing.T) {
	replies := map[string]any{
		"blocked": []any{0, 10, 0, -1, -1, "blocked"}, "lifted": []any{0, 10, 0, -1, -1, "blocked"},
		"banned": []any{0, 10, 0, 60000, 60000, "banned"}, "spent": []any{0, 0, 0, -1, -1, "quota"},
	}
	bubble(t, Options{Mode: Open}, func(args []string) any { return replies[args[2]] }, func(t *testing.T, f *fake, c *Client) {
		ctx := t.Context()
		for key := range replies {
			if r, err := c.Limit(ctx, "api@free", key); err != nil || r.Allowed {
				t.Fatalf("%s: %+v, %v", key, r, err)
			}
		}
		f.set(false, always(1))
		if err := errors.Join(errorOf(c.Unblock(ctx, "api", "lifted")), errorOf(c.Unblock(ctx, "api", "banned"))); err != nil {
			t.Fatal(err)
		}
		f.set(true, always(hangUp{}))
		for key, want := range map[string]string{"blocked": "blocked", "banned": "banned", "lifted": "open", "spent": "open"} {
			if r, err := c.Limit(ctx, "api@pro", key); err != nil || r.Reason != want {
				t.Errorf("%s: %+v, %v", key, r, err)
			}
		}
	})
}
