package dispatch

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

// leaderWithoutRules refuses every batch as a release without that command does.
type leaderWithoutRules struct{ store.Store }

func (leaderWithoutRules) Run(b *store.Batch) bool {
	b.Outcome, b.Why = store.NotApplied, `the leader does not know the command "RULES": do all nodes run the same version?`
	return true
}

func TestACommandUnknownToTheLeaderIsNoOutage(t *testing.T) {
	n := newNode(t, policy.FailOpen)
	n.Asker.Store = leaderWithoutRules{}
	n.Changed = func(bool, string, int64) { t.Error("an outage has begun") }
	if got := n.ask(t, "RULES LIST"); !strings.HasPrefix(got, "-ERR the leader does not know the command") {
		t.Errorf("RULES LIST: %s", got)
	}
	_, _, cause := n.Enforce([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 1}})
	if e, ok := cause.(*Error); !ok || e.Code() != check.CodeNotUpgraded {
		t.Errorf("ENFORCE: %v", cause)
	}
}
