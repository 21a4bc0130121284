package control

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/revision"
)

const (
	oneBilled  = "policies: {old: {calendar-window: {limit: 9, period: month}, history: 3}, later: {calendar-window: {limit: 9, period: month}}}"
	bothBilled = "policies: {old: {calendar-window: {limit: 9, period: month}, history: 3}, later: {calendar-window: {limit: 9, period: month}, history: 3}}"
	noneBilled = "policies: {old: {calendar-window: {limit: 9, period: month}}, later: {calendar-window: {limit: 9, period: month}}}"
	omitting   = "domain: ai\ndescriptors:\n- {key: a, policy: old}\n- {key: b, policy: later}\n"
	stating    = "domain: ai\ndescriptors:\n- {key: a, policy: old, force: false}\n- {key: b, policy: later, force: true}\n"
	mustSay    = "is billed, so the descriptor must say"
)

// wantForced checks which of the policies "old" and "later" are forced by default.
func (s single) wantForced(want string) {
	s.Helper()
	var got []string
	for _, name := range []string{"old", "later"} {
		if s.o.Rules.Envoy.ForcesByDefault(s.o.Keyspace.Begin(0).PolicySet(), []byte(name)) {
			got = append(got, name)
		}
	}
	if strings.Join(got, " ") != want {
		s.Errorf("revision %d forces %q by default, want %q", s.State().Current.Number, got, want)
	}
}

// newUpgradedSingle returns a server whose revision 2 is as an earlier release stores it.
func newUpgradedSingle(t *testing.T) single {
	s := newSingle(t)
	s.makes(files(noneBilled, omitting), 1, "later old")
	err := s.commitEdit(s.Context(), func(e *edit) error {
		e.Current.Unforced = nil
		e.Save(e.set)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	s.makes(files(oneBilled), 2, "later old")
	s.wantForced("")
	return s
}

func TestAnUpgradeKeepsTheBillsOfStoredDescriptors(t *testing.T) {
	s := newUpgradedSingle(t)
	token := s.State().Current.Token()
	s.withFiles()
	s.wantForced("later")
	if s.State().Current.Token() == token {
		t.Error("sidecars do not notice the record")
	}

	s.makes(files(bothBilled), 3, "later old")
	s.wantForced("later")
	s.makes(files(omitting+"- {key: c, policy: old, force: true}\n"), 4, "later old")
	s.wantForced("later")
	s.withFiles(omitting + "- {key: d, policy: old, force: false}\n")
	s.wantForced("later")

	s.makes(files(stating), 6, "later old")
	s.refuses(files(omitting), Invalid, mustSay)
	s.makes(Change{Rollback: true, Confirmed: true}, 7, "later old")
	s.wantForced("later")
}

func TestARollbackToAnEarlierReleaseKeepsItsBills(t *testing.T) {
	s := newUpgradedSingle(t)
	s.makes(files(stating), 3, "later old")
	s.makes(Change{Rollback: true, Confirmed: true}, 4, "later old")
	s.wantForced("later")
}

func TestAnEditRightAfterAnUpgradeKeepsTheBills(t *testing.T) {
	s := newUpgradedSingle(t)
	s.makes(files(omitting+"- {key: c, policy: later}\n"), 3, "later old")
	s.wantForced("later")
}

func TestANewDescriptorOfAFormerlyBilledPolicyIsForced(t *testing.T) {
	s := newUpgradedSingle(t)
	s.withFiles()
	s.makes(files(noneBilled, stating), 3, "later old")
	s.makes(files(omitting), 4, "later old")
	s.wantForced("old later")
}

func TestANewDescriptorOfABilledPolicyMustStateForce(t *testing.T) {
	s := newSingle(t)
	s.refuses(files(oneBilled, omitting), Invalid, "envoy-rules.yaml:3:3: the policy 'old' "+mustSay)
	s.makes(files(oneBilled), 1, "later old")
	s.refuses(files(omitting), Invalid, mustSay)
	s.withFiles(omitting)
	if now := s.State(); now.Current.Documents[revision.EnvoyRules].ID != "" || !strings.Contains(now.Refused, mustSay) {
		t.Errorf("the file is adopted, or refused with %q", now.Refused)
	}
}

func TestFirstFilesMustStateForceUnlessNothingIsStored(t *testing.T) {
	s := newSingle(t)
	s.withFiles(oneBilled, omitting)
	if refused := s.State().Refused; !strings.Contains(refused, mustSay) {
		t.Errorf("refused: %q", refused)
	}

	s = newSingle(t)
	s.o.Volatile = true
	s.withFiles(oneBilled, omitting)
	s.wantForced("old later")
}

func TestAFileThatMakesAPolicyBilledKeepsItsBudget(t *testing.T) {
	s := newSingle(t)
	s.withFiles(noneBilled, omitting)
	s.withFiles(bothBilled, omitting)
	if now := s.State(); now.Current.Number != 2 {
		t.Fatalf("revision %d, refused: %q", now.Current.Number, now.Refused)
	}
	s.wantForced("old later")
}
