package control

import (
	"context"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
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

func TestTiersWaitForTheUpgrade(t *testing.T) {
	s := newSingle(t)
	cluster := &mixed{standalone{ks: s.o.Keyspace}, policy.PlansLevel - 1}
	s.o.Cluster = cluster
	s.makes(files(policies("api")), 1, "api")
	for _, text := range []string{
		withTier, "policies: {credit: {calendar-window: {limit: 0, period: lifetime}}}",
		ruleOf("api@pro"), "domain: shop\ndescriptors: [{key: a, policy: api@pro}]\n",
	} {
		q := files(text)
		s.refuses(q, Upgrading, "upgrade them first")
		q.DryRun = true
		s.refuses(q, Upgrading, "upgrade them first")
	}

	s.withFiles(ruleOf("api@pro"))
	if now := s.State(); now.Current.Number != 1 || !strings.Contains(now.Refused, "upgrade them first") {
		t.Fatalf("revision %d, refused: %q", now.Current.Number, now.Refused)
	}
	s.withFiles(ruleOf("api@pro"))
	cluster.level = policy.PlansLevel
	s.withFiles(ruleOf("api@pro"))
	if now := s.State(); now.Current.Number != 2 || now.Refused != "" {
		t.Errorf("after the upgrade: revision %d, refused: %q", now.Current.Number, now.Refused)
	}
}

func TestALimitOfZeroWaitsForTheUpgrade(t *testing.T) {
	const prepaid = "policies: {credit: {calendar-window: {limit: 0, period: month}}}"
	s := newSingle(t)
	cluster := &mixed{standalone{ks: s.o.Keyspace}, policy.OverageLevel - 1}
	s.o.Cluster = cluster
	s.makes(files(withTier), 1, "api")
	s.refuses(files(prepaid), Upgrading, "the limit 0: upgrade them first")
	for range 2 {
		s.withFiles(prepaid)
		if now := s.State(); now.Current.Number != 1 || !strings.Contains(now.Refused, "upgrade them first") {
			t.Fatalf("revision %d, refused: %q", now.Current.Number, now.Refused)
		}
	}
	cluster.level = policy.OverageLevel
	s.withFiles(prepaid)
	if now := s.State(); now.Current.Number != 2 || now.Refused != "" {
		t.Errorf("after the upgrade: revision %d, refused: %q", now.Current.Number, now.Refused)
	}
}

func TestARuleWithAComputedRateWaitsForTheUpgrade(t *testing.T) {
	const computed = "rules: [{limit: 100 1.6666666666666667}]"
	s := newSingle(t)
	cluster := &mixed{standalone{ks: s.o.Keyspace}, revision.SyntaxLevel - 1}
	s.o.Cluster = cluster
	s.makes(files("policies: {api: {capacity: 100, rate: 1.6666666666666667}}"), 1, "api")
	s.refuses(files(computed), Upgrading, "upgrade them first")
	for range 2 {
		s.withFiles(computed)
		if now := s.State(); now.Current.Number != 1 || !strings.Contains(now.Refused, "upgrade them first") {
			t.Fatalf("revision %d, refused: %q", now.Current.Number, now.Refused)
		}
	}
	cluster.level = revision.SyntaxLevel
	s.withFiles(computed)
	if now := s.State(); now.Current.Number != 2 || now.Refused != "" {
		t.Fatalf("after the upgrade: revision %d, refused: %q", now.Current.Number, now.Refused)
	}

	for i, step := range []struct {
		change Change
		level  int
	}{
		{files(policies("api")), revision.SyntaxLevel},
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

func TestARuleWithASecretWaitsForTheUpgrade(t *testing.T) {
	const secret = "rules: [{key: secret:X-Api-Key, limit: 100 1.6666666666666667}]"
	s := newSingle(t)
	cluster := &mixed{standalone{ks: s.o.Keyspace}, revision.SecretsLevel - 1}
	s.o.Cluster = cluster
	s.makes(files(policies("api"), "rules: [{key: all, policy: api}]"), 1, "api")
	s.refuses(files(secret), Upgrading, "a secret: key, which needs stint 0.9")
	s.withFiles(secret)
	cluster.level = revision.SecretsLevel
	s.withFiles(secret)
	if now := s.State(); now.Current.Number != 2 || s.o.Keyspace.PolicyLevel() != revision.SecretsLevel {
		t.Errorf("after the upgrade: revision %d at level %d, refused: %q", now.Current.Number, s.o.Keyspace.PolicyLevel(), now.Refused)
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
