package upstream

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// The leader a freezes, and b can decide only after an election.
func TestAFailedNodeIsAskedAgainWhileAnotherIsFrozen(t *testing.T) {
	const election = 200 * time.Millisecond
	inBubble(t, func(t *testing.T, m *mock) {
		elected := time.Now().Add(timeout + election)
		m.replies(func(node string, _ []string) string {
			switch {
			case node == "a":
				return "hang"
			case time.Now().Before(elected):
				return "-CLUSTERDOWN no leader"
			}
			return ""
		})
		m.want(t, "LIMIT p k", store.Unknown, "", timeout)
		time.Sleep(5 * election) // less than controlTimeout
		m.want(t, "LIMIT p k", store.Decided, "+b|", 0)
	})
}

func TestALongSearchBacksOffAndClosesItsConnections(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		var polls atomic.Int64
		m.replies(func(node string, words []string) string {
			switch {
			case node == "a":
				return "hang"
			case words[0] == "POLICY":
				polls.Add(1)
				return "-CLUSTERDOWN no leader"
			}
			return ""
		})
		time.Sleep(time.Minute)
		polls.Store(0)
		time.Sleep(time.Minute)
		if n := polls.Load(); n > 120 {
			t.Errorf("b was asked %d times in a minute", n)
		}
		if n := m.open.Load(); n > 2 {
			t.Errorf("%d connections to 2 nodes are open", n)
		}
	})
}
