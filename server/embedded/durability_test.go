package embedded

import (
	"fmt"
	"testing"
)

func TestAServerNeedsADirectoryOrDurabilityNone(t *testing.T) {
	const want = "Config.Dir: a directory is needed, or Config.Durability none"
	s, err := Start(t.Context(), Config{})
	if s != nil {
		s.Shutdown(t.Context())
	}
	wantIn(t, fmt.Sprint(err), want)
	wantIn(t, fmt.Sprint(Config{}.Validate()), want)

	for name, c := range map[string]Config{
		"a directory":     {Dir: t.TempDir()},
		"durability none": {Durability: DurabilityNone},
		"a sidecar":       {Upstream: Upstream{Addrs: []string{"127.0.0.1:6390"}}},
	} {
		if err := c.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
