package rules

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// refusing is the store of a node that cannot update.
type refusing struct {
	store.Store
	err error
}

func (r refusing) Update(context.Context, func(*engine.Tx)) error { return r.err }

func TestOnlyAnEditOrARequestMakesAFileTheNewest(t *testing.T) {
	const (
		old    = "policies:\n  a: {fixed-window: {limit: 1, period: 1h}}\n"
		newer  = old + "  b: {fixed-window: {limit: 1, period: 1h}}\n"
		edited = old + "  c: {fixed-window: {limit: 1, period: 1h}}\n"
	)
	type step struct {
		text    string
		trigger watch.Trigger
		refusal error // nil: the node leads
	}
	follows, noQuorum := store.ErrNotLeader, context.DeadlineExceeded
	for name, c := range map[string]struct {
		before, after []step // the other node's edit
		ahead         bool   // the other node's clock
		wins          bool
	}{
		"a follower is repaired":     {after: []step{{"policies: [", watch.Change, follows}, {old, watch.Change, follows}}},
		"a leader is repaired":       {after: []step{{"policies: [", watch.Change, nil}, {old, watch.Change, nil}}},
		"a follower gets a comment":  {after: []step{{old + "# x\n", watch.Change, follows}}},
		"a leader gets a comment":    {after: []step{{old + "# x\n", watch.Change, nil}}},
		"a follower retries":         {before: []step{{edited, watch.Change, noQuorum}}, after: []step{{edited, watch.Change, follows}}},
		"an earlier edit is settled": {before: []step{{edited, watch.Change, follows}}, after: []step{{edited + "# x\n", watch.Change, nil}}},
		"an earlier edit is repaired": {
			before: []step{{edited, watch.Change, noQuorum}, {"", watch.Change, noQuorum}}, after: []step{{edited, watch.Change, nil}},
		},
		"a follower is edited":  {after: []step{{edited, watch.Change, follows}}, wins: true},
		"a follower has SIGHUP": {after: []step{{old, watch.Signal, follows}}, wins: true},
		"a leader has SIGHUP":   {after: []step{{old, watch.Signal, nil}}, ahead: true, wins: true},
		"a leader retries":      {after: []step{{edited, watch.Change, noQuorum}, {edited, watch.Change, nil}}, ahead: true, wins: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSynced(t)
				write := func(path, text string) {
					time.Sleep(time.Second)
					if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				open := func(text string) *Source {
					path := filepath.Join(t.TempDir(), "policies.yaml")
					write(path, text)
					node, err := Open(path, false, slog.New(slog.NewTextHandler(&s.log, nil)))
					if err != nil {
						t.Fatal(err)
					}
					return node
				}
				lead := func(node *Source) (hasB bool) {
					tx := s.ks.Begin(0)
					defer tx.End()
					if err := node.Begin(tx); err != nil {
						t.Fatal(err)
					}
					return revision.IsLocked(tx.PolicySet(), tx.Policy([]byte("b")))
				}
				node := open(old)
				run := func(steps []step) {
					for _, step := range steps {
						write(node.path, step.text)
						var decides store.Store = refusing{err: step.refusal}
						if step.refusal == nil {
							decides = local.New(s.ks, local.NewClockFrom(nil, 0), nil)
						}
						_ = node.Load(t.Context(), watch.Attempt{Trigger: step.trigger}, decides)
					}
				}
				run(c.before)
				other := open(newer)
				if c.ahead {
					other.file.Load().at = time.Now().Add(time.Hour)
				}
				lead(other)
				run(c.after)
				if hasB := lead(node); hasB == c.wins || (!c.wins && strings.Contains(s.log.String(), "and in force")) {
					t.Errorf("the file in force has b: %t\n%s", hasB, &s.log)
				}
				if loaded, failing := node.State(); failing || !loaded.Equal(time.Now()) {
					t.Errorf("loaded at %v, failing %t", loaded, failing)
				}
			})
		})
	}
}
