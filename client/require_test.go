package client

import (
	"errors"
	"strings"
	"testing"

	"github.com/stint-dev/stint/client/internal/admit"
)

func TestRequire(t *testing.T) {
	modes := map[string]any{"login": "closed", "down": noQuorum, "full": full, "typo": failure("ERR unknown policy 'typo'"),
		"forbidden": failure("NOPERM no"), "password": wrongPassword, "old": failure("ERR syntax error: want CHECK policy key cost")}
	for policies, want := range map[string]error{
		"": nil, "down": ErrUnavailable, "full": ErrUnavailable, "down typo": ErrUnknownPolicy,
		"forbidden": ErrNoPermission, "check-only": ErrNoPermission, "password": ErrNoPermission, "old": ErrUnsupported,
	} {
		bubbleWithDefaults(t, Options{Mode: Policy}, withModes(modes), func(t *testing.T, f *fake, c *Client) {
			err := c.Require(t.Context(), strings.Fields(policies+" login@pro")...)
			if !errors.Is(err, want) || errors.Is(err, ErrUnavailable) != (want == ErrUnavailable) {
				t.Errorf("%s: %v", policies, err)
			}
			// A misspelt policy does not take a closed one down with it.
			f.set(false, always(modes["typo"]))
			limits := []admit.Limit{{Policy: "typo", Key: "k", Cost: 1}, {Policy: "login", Key: "k", Cost: 1}}
			alone, _, _, _ := c.admit(t.Context(), limits[:1])
			both, _, _, _ := c.admit(t.Context(), limits)
			if !alone.Allowed || both.Allowed {
				t.Errorf("%s: %+v and %+v", policies, alone, both)
			}
		})
	}
}
