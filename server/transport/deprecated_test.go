package transport

import (
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestDeprecatedEach(t *testing.T) {
	s := newServer(t, Options{})
	addr := onLoopback(t, s)
	dial(t, addr)
	dial(t, addr)
	testnet.Eventually(t, "both are open", func() bool { return s.Stats().Current == 2 })
	for more, want := range map[bool]int{true: 2, false: 1} {
		ids := map[uint64]bool{}
		s.Each(func(c ConnInfo) bool { ids[c.ID] = true; return more })
		if len(ids) != want {
			t.Errorf("visited %v, want %d", ids, want)
		}
	}
}
