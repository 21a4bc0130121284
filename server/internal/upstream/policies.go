package upstream

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
)

// The sidecar's keyspace has a copy of the upstream's policies and of its revision, and nothing else. Failure modes and
// response headers read the policies, and rules.Live reads the revision as on a server. The copy decides no request
// while the upstream answers, so a stale policy never changes a limit.

// followedRevision is the revision in the keyspace.
type followedRevision struct {
	token  string
	number uint64
}

// applyPollResult copies what a poll has brought into the keyspace. Only the monitor calls it.
func (s *Store) applyPollResult(p *pollResult) {
	if p.list != nil {
		if hash := sha256.Sum256(p.raw); hash != s.listHash || p.revision != nil {
			s.listHash, s.listErr = hash, s.installPolicies(p)
		}
		if s.listErr == nil {
			s.policiesRead.Store(new(time.Now()))
		}
	}
	if p.revision != nil {
		s.activateRevision(p.revision)
	}
	if p.lacksRevisions || p.token != "" {
		s.lacksRevisions.Store(p.lacksRevisions)
		s.rulesKnown.Store(true)
	}
	if p.lacksKeys && p.err == nil && s.following.Load().number > 0 {
		p.err = errors.New("the user no longer has all keys, so this sidecar keeps its rules and follows no new revision")
	}
	s.pollDenied.Store(p.lacksKeys || isPermissionError(p.err))
	if p.err != nil {
		s.reportError(p.err)
	} else if s.listErr != nil && p.list != nil {
		s.reportError(s.listErr)
	}
}

// installPolicies replaces the policies and the revision in one step, so that no rule is without its policy.
func (s *Store) installPolicies(p *pollResult) error {
	fromFile, others, unreadable := parsePolicies(p.list)
	was := s.following.Load()
	number := was.number
	if p.revision != nil {
		// First, so that no request is matched under a later revision than it names.
		number = p.revision.Number
		s.following.Store(&followedRevision{p.token, number})
	}
	tx := s.o.Keyspace.Begin(0)
	defer tx.End()
	err := tx.EditPolicies(func(set *policy.Set) error {
		set.SetLevel(policy.ReceiptsLevel) // the upstream has the histories, and so their gaps
		if p.revision != nil {
			revision.Mirror(set, *p.revision, p.packed)
		}
		return replacePolicies(set, fromFile, others, number)
	})
	if err != nil {
		s.following.Store(was)
		p.revision, p.token = nil, ""
	}
	return errors.Join(unreadable, err)
}

// parsePolicies leaves out policies that it cannot read, such as those with an option of a later release.
func parsePolicies(list *resp.Reply) (fromFile, others []policy.Policy, err error) {
	for i := range list.Items {
		fields := replyToMap(&list.Items[i])
		name := []byte(fields["name"].Text)
		var args [][]byte
		for arg := range strings.FieldsSeq(cmp.Or(fields["full_spec"].Text, fields["spec"].Text) + " " + fields["tiers"].Text) {
			args = append(args, []byte(arg))
		}
		switch p, parseErr := policy.Parse(name, args); {
		case parseErr != nil:
			err = fmt.Errorf("this sidecar cannot read the policy %s, so upgrade it: %v", policy.Quote(name), parseErr)
		case fields["source"].Text == "file":
			fromFile = append(fromFile, p)
		default:
			others = append(others, p)
		}
	}
	return fromFile, others, err
}

// keepRetired is for how many revisions a dropped policy stays, counting the one that drops it, as in the upstream's
// history. Rules that the sidecar has kept may still name it.
const keepRetired = 32

// replacePolicies retires the policies that a revision has dropped, as the upstream does: a request that was matched
// before still needs their failure modes and headers.
func replacePolicies(set *policy.Set, fromFile, others []policy.Policy, number uint64) error {
	stays := map[string]bool{}
	for _, p := range others {
		stays[p.Name] = true
	}
	for _, p := range set.List() {
		if !p.File && !stays[p.Name] {
			set.Delete(p.Name)
		}
	}
	if set.RetiredSince(0) > policy.MaxPolicies {
		set.ForgetRetired(math.MaxUint64)
	}
	if err := set.Revise(fromFile, "", max(number, 1)); err != nil {
		return err
	}
	if number == 0 {
		set.ForgetRetired(math.MaxUint64)
	} else if number > keepRetired {
		set.ForgetRetired(number - keepRetired + 1)
	}
	for _, p := range others {
		if err := set.Put(p); err != nil {
			return err
		}
	}
	return nil
}

// activateRevision parses the rules of a new revision before a request has to, and logs the revision.
func (s *Store) activateRevision(r *revision.Revision) {
	if s.rulesProblem() == "" && r.Number > 0 { // rules.Live logs a problem
		s.o.Log.Info("this sidecar follows a revision of its upstream", "revision", r.Number, "author", r.Author, "source", string(r.Source), "for", s.followedRuleKinds())
	}
}

func (s *Store) followedRuleKinds() string {
	var kinds []string
	for _, k := range s.o.Follows {
		kinds = append(kinds, string(k))
	}
	return strings.Join(kinds, ",")
}

// rulesProblem says in one line why the sidecar does not enforce the rules of the revision that it follows, or is empty.
func (s *Store) rulesProblem() string {
	if len(s.o.Follows) > 0 {
		if err := s.o.Rules.Trouble(); err != nil {
			return collapseWhitespace(err.Error())
		}
	}
	return ""
}

// Uninformed says why the sidecar cannot know whether its upstream has rules, or is empty.
func (s *Store) Uninformed() string {
	switch {
	case s.rulesKnown.Load():
		return ""
	case s.pollDenied.Load():
		return "this sidecar's user at " + s.name + " needs +policy|list and all keys"
	}
	return "this sidecar has not read the configuration of " + s.name + " yet"
}

// NotReady is Down, or else says why the sidecar lacks rules that it should follow. A user without the right to read
// them is a problem but no reason, because such a sidecar has always served its other checks.
func (s *Store) NotReady() string {
	if reason := s.Down(); reason != "" || len(s.o.Follows) == 0 || s.pollDenied.Load() {
		return reason
	}
	if reason := s.Uninformed(); reason != "" {
		return reason
	}
	state := revision.DecodeHead(s.o.Keyspace.Attachments())
	for _, k := range s.o.Follows {
		if state.Manages(k) && s.o.Rules.InUse(k) == nil {
			return s.rulesProblem()
		}
	}
	return ""
}
