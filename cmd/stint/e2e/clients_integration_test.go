//go:build integration && unix

package e2e

import (
	"fmt"
	"testing"

	"github.com/redis/rueidis"
)

func TestRueidis(t *testing.T) {
	t.Parallel()
	s := start(t)
	for _, resp2 := range []bool{false, true} {
		t.Run(fmt.Sprintf("RESP2=%v", resp2), func(t *testing.T) {
			// RESP2 is only spoken without client-side caching.
			c, err := rueidis.NewClient(rueidis.ClientOption{
				InitAddress: []string{s.Addr}, AlwaysRESP2: resp2, DisableCache: resp2, ForceSingleClient: true, ClientName: "e2e",
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			scenario(t, func(args ...any) (any, error) {
				words := make([]string, len(args))
				for i, a := range args {
					words[i] = fmt.Sprint(a)
				}
				v, err := c.Do(t.Context(), c.B().Arbitrary(words...).Build()).ToAny()
				return v, err
			})
			cmds := make(rueidis.Commands, 100)
			for i := range cmds {
				cmds[i] = c.B().Arbitrary("THROTTLE", "p", "60", "1/h").Build()
			}
			allowed := int64(0)
			for _, r := range c.DoMulti(t.Context(), cmds...) {
				all, err := r.AsIntSlice()
				if err != nil {
					t.Fatal(err)
				}
				allowed += all[0]
			}
			if allowed != 60 {
				t.Errorf("%d of 100 were allowed, want 60", allowed)
			}
			if err := c.Do(t.Context(), c.B().Flushall().Build()).Error(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestRueidisDiscoversASingleNode lets the client find out by itself whether
// it speaks to a cluster.
func TestRueidisDiscoversASingleNode(t *testing.T) {
	t.Parallel()
	s := start(t)
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Do(t.Context(), c.B().Ping().Build()).Error(); err != nil {
		t.Fatal(err)
	}
}
