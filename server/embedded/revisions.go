package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/direct"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/revision/control"
	"github.com/stint-dev/stint/server/internal/watch"
	"github.com/stint-dev/stint/server/rules"
)

// configuration is a node's policies and rules: its own files, and its part in the revisions.
type configuration struct {
	policies   *rules.Source
	rules      *rules.Live[[]rules.Request]
	envoyRules *rules.Live[*rules.Envoy]
	catalog    *rules.Catalog // of the two

	rejected map[revision.Kind]error // the files that were invalid at the start

	view      *revision.View
	revisions *control.Controller // nil in a sidecar
	peers     *cluster.Peers      // with durability strict

	ownCalls atomic.Pointer[direct.Caller] // Server.calls, for calls of other nodes, which may come during the start
}

// loadConfigFiles reads the files of the configuration. An invalid one is fatal, unless a stored revision may stand in for it.
func (s *Server) loadConfigFiles() error {
	c := &s.cfg
	var errs [len(revision.Kinds)]error
	s.policies, errs[0] = rules.Open(c.PoliciesFile, !c.isClustered(), s.log)
	s.rules, errs[1] = rules.OpenRequests(c.RulesFile, s.log)
	s.envoyRules, errs[2] = rules.OpenEnvoy(c.EnvoyRulesPath, s.log)
	s.catalog, s.rejected = &rules.Catalog{Requests: s.rules, Envoy: s.envoyRules}, map[revision.Kind]error{}
	for _, f := range s.files {
		f.Opened()
	}
	for i, k := range revision.Kinds {
		if errs[i] == nil {
			continue
		}
		if !s.canStartFromStoredRevision(errs[i]) {
			return optionErrorf(string(k), "%v", errs[i])
		}
		s.rejected[k] = errs[i]
		s.fileForOption(string(k)).Rejected(errs[i])
	}
	return nil
}

// canStartFromStoredRevision reports whether the node may start from a stored revision. A single server that is started by hand does
// not, because whoever starts it is there to see the error. A file that only lacks memory may well be the stored one.
func (s *Server) canStartFromStoredRevision(err error) bool {
	c := &s.cfg
	_, tooLarge := errors.AsType[*memlimit.Error](err)
	if (!c.isClustered() && !c.Watch && !tooLarge) || c.isSidecar() || c.Durability == DurabilityNone {
		return false
	}
	contents, _ := persist.ScanDir(c.Dir)
	return contents.State || contents.RaftLog
}

// checkRejectedFiles follows the loading of the state, and returns the error of an invalid file for which that has nothing.
func (s *Server) checkRejectedFiles() error {
	s.awaitStoredRevision()
	state := s.view.State()
	for _, k := range revision.Kinds {
		if err := s.rejected[k]; err != nil && !state.Manages(k) {
			return optionErrorf(string(k), "%v", err)
		} else if err != nil {
			s.log.Error("a file is invalid, so this node starts from its stored revision", "option", string(k), "revision", state.Current.Number, "error", err)
		}
	}
	return nil
}

// storedRevisionWait bounds how long a node with an invalid file waits for its Raft log to be applied.
const storedRevisionWait = 10 * time.Second

// awaitStoredRevision waits while the Raft log may still have a revision for a rejected file. A single server applies its log
// only once it leads, and a node of a cluster learns from a leader that its last entry is committed.
func (s *Server) awaitStoredRevision() {
	lacks := func(k revision.Kind) bool { return s.rejected[k] != nil && !s.view.State().Manages(k) }
	for end := time.Now().Add(storedRevisionWait); slices.ContainsFunc(revision.Kinds[:], lacks) && time.Now().Before(end); <-time.After(readyPoll) {
		if ready, _ := s.isReady(); ready {
			return
		}
	}
}

// initRevisions needs the keyspace, which may still be empty.
func (s *Server) initRevisions() {
	s.view = revision.NewView(s.ks)
	s.catalog.Follow(s.view)
	if s.cfg.isSidecar() {
		return
	}
	users := func() string { return s.secrets.users.Current().Digest() }
	o := control.Options{Keyspace: s.ks, View: s.view, Rules: s.catalog, Users: users, Now: time.Now, Log: s.log}
	o.Volatile = s.cfg.Durability == DurabilityNone
	o.Clock, o.CountGrants = s.decisionTime, s.countGrants
	o.Excluded = func() string { return s.info.Asker.Exclusion() }
	if s.cfg.Now != nil {
		o.Now = s.cfg.Now
	}
	for _, k := range revision.Kinds {
		if f := s.fileForOption(string(k)); f != nil {
			state := func() (*rules.Parsed, error) { return s.loadedFile(k), ignoreUnappliedError(f.Err()) }
			o.Files = append(o.Files, control.File{Kind: k, Path: f.Path, Loaded: state, Changing: f.Changing})
		}
	}
	if s.cfg.Durability == DurabilityStrict {
		s.peers = &cluster.Peers{Revision: func() uint64 { return s.view.State().Current.Number }}
		o.Cluster = s.peers
	}
	s.revisions = control.New(o)
	if s.peers != nil {
		s.peers.Serve = s.revisions.Serve
	}
}

// loadedFile returns the last valid content of this node's file of a kind, or nil.
func (c *configuration) loadedFile(k revision.Kind) *rules.Parsed {
	switch k {
	case revision.Policies:
		return c.policies.Loaded()
	case revision.Rules:
		return c.rules.Loaded()
	case revision.EnvoyRules:
		return c.envoyRules.Loaded()
	}
	return nil
}

// logReload says what has become of a file that was reloaded without an error.
func (s *Server) logReload(k revision.Kind, trigger watch.Trigger) {
	own, f, state := s.loadedFile(k), s.fileForOption(string(k)), s.view.State()
	if own == nil || f.Err() != nil || (k == revision.Policies && !state.Manages(k)) { // rules.Source has logged that
		return
	}
	read, counts, where := "the rules are read again", " and count", []any{"path", f.Path}
	if k == revision.Policies {
		read, counts, where = "the policies file is read again", " and counts", []any{"file", f.Path, "policies", len(own.Policies.All)}
	}
	switch {
	case !state.Manages(k), s.cfg.isSidecar(), own.Digest == state.Current.Documents[k].Digest:
		read += counts
	case own.Digest == state.Adopted[k].Digest:
		read += "; an applied revision stays in force until the files change"
	case s.cfg.isClustered():
		read += "; it takes most voters, with shards those of shard 1, to make a revision"
	}
	s.log.Info(watch.Attempt{Trigger: trigger}.Say(read), where...)
}

// unappliedPoliciesError is the error of a valid policies file that a leader without revisions could not apply.
type unappliedPoliciesError interface{ Applied(*engine.Tx) bool }

// ignoreUnappliedError returns the error of a reload if the file is at fault.
func ignoreUnappliedError(err error) error {
	var valid unappliedPoliciesError
	if errors.As(err, &valid) {
		return nil
	}
	return err
}

// namesUnknownPolicy is cluster.Peers.LacksPolicy.
func (s *Server) namesUnknownPolicy(cmd *command.Command, r *store.Request) bool {
	if cmd.Policies == nil {
		return false
	}
	tx := s.ks.Begin(0)
	for _, word := range cmd.Policies(r.Args) {
		name, _, _ := policy.CutTier(word)
		if policy.CheckName(name) == nil && tx.Policy(name) == nil {
			return true
		}
	}
	return false
}

// adoptConfigFiles puts this node's files in force as far as they count, before its first decision as a leader or a single server.
func (s *Server) adoptConfigFiles(tx *engine.Tx) error {
	refused := s.revisions.Begin(tx)
	if s.cfg.PoliciesFile != "" && s.policies.Loaded() == nil { // it is invalid, which is not the same as having none
		return refused
	}
	return cmp.Or(s.policies.Begin(tx), refused)
}

// editsLifetimeQuota reports whether the policies file is valid, but refused for what the state has. No validation before
// a restart can have shown that, so it is no reason to stop a server that has a revision.
func (s *Server) editsLifetimeQuota(tx *engine.Tx) bool {
	own := s.policies.Loaded()
	return own != nil && revision.CheckEdits(tx.PolicySet(), own.Policies.All...) != nil
}

// runRevisionController is the goroutine of the controller.
func (s *Server) runRevisionController() {
	ctx, cancel := context.WithCancel(context.Background())
	s.running.Go(func() { <-s.stopping; cancel() })
	s.revisions.Run(ctx)
}

// publishRevisionStatus keeps a node's own policies file from speaking for the revision.
func (s *Server) publishRevisionStatus() {
	s.info.Revisions, s.info.Drift = s.revisions, s.driftStatus
	if s.cfg.isClustered() && s.group.FormatLevel() == 0 { // it has started without a state
		s.info.Asker.Provisional = s.rulesProvisionalReason
	}
	s.info.Asker.File = func(name []byte) *engine.Policy {
		if s.view.State().Manages(revision.Policies) {
			return nil
		}
		return s.policies.Policy(name)
	}
	s.info.PolicyAt = func(name string) string {
		state := s.view.State()
		inForce, own := state.Current.Documents[revision.Policies], s.policies.Loaded()
		if inForce.ID == "" || (own != nil && own.Digest == inForce.Digest) {
			return s.policies.Where(name)
		}
		return fmt.Sprint("revision ", state.Current.Number)
	}
}
