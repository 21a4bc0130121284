package control

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
)

// mixed is the leader of a cluster whose oldest node has a level.
type mixed struct {
	standalone
	level int
}

func (m *mixed) Level() int { return m.level }

func (m *mixed) Update(_ context.Context, f func(*engine.Tx)) error {
	o := m.ks.NewOverlay()
	o.Level = m.level
	tx := o.Begin(1)
	f(tx)
	tx.End()
	return m.ks.Apply(1, o.Append(nil))
}

const withTier = "policies: {api: {capacity: 5, rate: 1/h, tiers: {pro: {capacity: 50}}}}"

const (
	prepaid    = "policies: {credit: {calendar-window: {limit: 0, period: month}}}"
	unlimited  = "policies: {plan: {calendar-window: {limit: 5, period: month}, tiers: {all: unlimited}}}"
	withSecret = "rules: [{key: secret:X-Api-Key, limit: 100 1/s}]"
)

var levelOf = map[string]int{prepaid: policy.OverageLevel, unlimited: policy.DefaultsLevel, withSecret: revision.SecretsLevel}

func TestAChangeWaitsForItsFormatLevel(t *testing.T) {
	for text, level := range levelOf {
		s := newSingle(t)
		cluster := &mixed{standalone{ks: s.o.Keyspace}, level - 1}
		s.o.Cluster = cluster
		s.makes(files(policies("api")), 1, "api")
		want := fmt.Sprintf("format level %d: upgrade them first", level)
		q := files(text)
		s.refuses(q, Upgrading, want)
		q.DryRun = true
		s.refuses(q, Upgrading, want)

		for range 2 {
			s.withFiles(text)
			if now := s.State(); now.Current.Number != 1 || !strings.Contains(now.Refused, want) {
				t.Fatalf("revision %d, refused: %q", now.Current.Number, now.Refused)
			}
		}
		cluster.level = level
		s.withFiles(text)
		if now := s.State(); now.Current.Number != 2 || now.Refused != "" {
			t.Errorf("after the upgrade: revision %d, refused: %q", now.Current.Number, now.Refused)
		}
	}
}

// follower is a node whose leader replies to every call with an error.
type follower struct {
	mixed
	reply *Error
}

func (*follower) Shards() ([]store.Shard, string) {
	nodes := []store.ClusterNode{{ServerID: "self", Voter: true}, {ServerID: "leader", Voter: true, Leader: true}}
	return []store.Shard{{ID: store.FirstShard, Nodes: nodes}}, "self"
}

func (f *follower) Call(context.Context, store.ClusterNode, []byte) ([]byte, bool, error) {
	reply, err := json.Marshal(response{Served: true, Error: f.reply})
	return reply, true, err
}

func TestAFollowerExplainsWhatItsLeaderCannotRead(t *testing.T) {
	for text, level := range levelOf {
		s := newSingle(t)
		cluster := &follower{mixed{level: level - 1}, &Error{Invalid, "unknown syntax"}}
		s.o.Cluster = cluster
		s.refuses(files(text), Upgrading, "upgrade them first")
		s.refuses(files(policies("api")), Invalid, "unknown syntax")
		cluster.reply = &Error{Upgrading, "the level is too low"}
		s.refuses(files(policies("api")), Upgrading, "the level is too low")
	}
}

func TestARevisionIsLabelledWithTheLevelOfItsRules(t *testing.T) {
	s := newSingle(t)
	s.makes(files(policies("api"), withSecret), 1, "api")
	if got := s.o.Keyspace.PolicyLevel(); got != revision.SecretsLevel {
		t.Errorf("a secret key is stored at level %d", got)
	}
	s.makes(files("rules: [{limit: 100 1.6666666666666667}]"), 2, "api")
	for i, step := range []struct {
		change Change
		level  int
	}{
		{files("policies: {api: {capacity: 77, rate: 1/h}}"), revision.SyntaxLevel},
		{files(ruleOf("api")), policy.RevisionsLevel},
		{Change{Rollback: true, Confirmed: true}, revision.SyntaxLevel},
		{Change{Remove: []revision.Kind{revision.Rules}, Confirmed: true}, policy.RevisionsLevel},
	} {
		s.makes(step.change, uint64(3+i), "api")
		if got := s.o.Keyspace.PolicyLevel(); got != step.level {
			t.Errorf("revision %d is stored at level %d, want %d", 3+i, got, step.level)
		}
	}
}

func TestAnUnknownTierIsAWarning(t *testing.T) {
	s := newSingle(t)
	if r := s.makes(files(withTier, ruleOf("api@pro")), 1, "api"); len(r.Warnings) != 0 {
		t.Errorf("warnings: %q", r.Warnings)
	}
	dropped := files(policies("api"))
	dropped.Confirmed = false
	s.refuses(dropped, Unconfirmed, "api")
	if r := s.makes(files(policies("api")), 2, "api"); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "has no tier 'pro'") {
		t.Errorf("warnings: %q", r.Warnings)
	}
	s.refuses(files(ruleOf("web@pro")), Invalid, "there is no policy 'web'")
}
