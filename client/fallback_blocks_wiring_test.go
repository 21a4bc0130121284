package client

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestDenialsOfPlansInAnOutage(t *testing.T) {
	replies := map[string]any{
		"blocked": []any{0, 10, 0, -1, -1, "blocked"}, "lifted": []any{0, 10, 0, -1, -1, "blocked"},
		"banned": []any{0, 10, 0, 60000, 60000, "banned"}, "spent": []any{0, 0, 0, -1, -1, "quota"},
		"reset": []any{0, 10, 0, 60000, 60000, "banned"},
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
		if err := errors.Join(errorOf(c.Reset(ctx, "api", "reset")), errorOf(c.Reset(ctx, "api", "blocked"))); err != nil {
			t.Fatal(err)
		}
		f.set(true, always(hangUp{}))
		for key, want := range map[string]string{"reset": "open", "blocked": "blocked", "banned": "banned", "lifted": "open", "spent": "open"} {
			if r, err := c.Limit(ctx, "api@pro", key); err != nil || r.Reason != want {
				t.Errorf("%s: %+v, %v", key, r, err)
			}
		}
	})
}

// A node does not know the blocks of a shard that is down.
func TestAKnownBlockOutranksTheServersFailureMode(t *testing.T) {
	blocked := []any{0, 10, 0, 60000, 60000, "blocked"}
	bubbleWithRetries(t, Options{}, always(blocked), func(t *testing.T, f *fake, c *Client) {
		_, _ = c.Limit(t.Context(), "api", "k")
		f.set(false, always(limitRow(1, "open")[1:]))
		if r, err := c.Limit(t.Context(), "api", "k"); err != nil || r.Reason != "blocked" || r.Allowed {
			t.Errorf("Limit = %+v, %v", r, err)
		}
		f.set(false, byCommand(map[string]any{"LIMITALL": []any{1, -1, 0, []any{limitRow(1, "ok"), limitRow(1, "open")}}, "SETTLE": 1}))
		f.took()
		all, _, err := c.LimitAll(t.Context(), For("ip", "k"), For("api", "k"))
		if err != nil || all.Reason != "blocked" || all.RetryAfter != time.Minute {
			t.Errorf("LimitAll = %+v, %v", all, err)
		}
		if _, sent, _ := strings.Cut(commandsOf(t, f, 1), "; "); sent != "SETTLE ip:k x 0" {
			t.Errorf("to cancel the other charge, the client sent %q", sent)
		}
	})
}
