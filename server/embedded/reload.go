package embedded

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
	"github.com/stint-dev/stint/server/rules"
)

// reloadState is the state of Reload and Config.Watch.
type reloadState struct {
	files        []*watch.File // the reloadable files that are set in Config
	filePassword string        // as last read from Config.PasswordFile
	mismatch     mismatchTracker
	members      declaredMembers
}

// reloadSources lists the reloadable files in reload order. The order matters: policies need a quorum, which needs
// the Raft certificates, and rules refer to policies. Adding a row is enough to have a file reloaded, watched and
// monitored.
func (s *Server) reloadSources() []watch.Source {
	c := &s.cfg
	return []watch.Source{
		{Option: "raft-tls-cert", Path: c.Raft.TLSCert, Paths: nonEmptyPaths(c.Raft.TLSCert, c.Raft.TLSKey, c.Raft.TLSCA), Load: s.reloadRaftTLS},
		{Option: "members", Path: c.Raft.MembersFile, Load: s.reloadMembers},
		{Option: "policies", Path: c.PoliciesFile, Load: s.reloadPolicies},
		{Option: "rules", Path: c.RulesFile, Load: s.reloadRules},
		{Option: "envoy-rules", Path: c.EnvoyRulesPath, Paths: func() []string { return rules.EnvoyFiles(c.EnvoyRulesPath) }, Load: s.reloadEnvoyRules},
		{Option: "tls-cert", Path: c.TLSCert, Paths: nonEmptyPaths(c.TLSCert, c.TLSKey, c.TLSCA), Load: s.reloadCertificates},
		{Option: "requirepass-file", Path: c.PasswordFile, Load: s.reloadPassword},
		{Option: "aclfile", Path: c.ACLFile, Load: s.reloadUsers},
		{Option: "http-token-file", Path: c.HTTPTokenFile, Paths: nonEmptyPaths(c.HTTPTokenFile, c.HTTPPreviousTokenFile), Load: s.reloadTokens},
		{Option: "upstream-password-file", Path: c.Upstream.PasswordFile, Load: s.reloadUpstreamPassword},
		{Option: "upstream-tls-ca", Path: c.Upstream.TLSCA, Load: s.reloadUpstreamTLS},
		{Option: "upstream-tls-cert", Path: c.Upstream.TLSCert, Paths: nonEmptyPaths(c.Upstream.TLSCert, c.Upstream.TLSKey), Load: s.reloadUpstreamTLS},
	}
}

// nonEmptyPaths returns a function for watch.Source.Paths that lists the non-empty paths.
func nonEmptyPaths(paths ...string) func() []string {
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
	return func() []string { return paths }
}

// registerReloadableFiles fills s.files. It must run before any file is first read, or the watcher could miss a
// change made right after that read.
func (s *Server) registerReloadableFiles() {
	for _, source := range s.reloadSources() {
		if source.Path != "" {
			// The members file is always watched. Otherwise a rollout would deadlock: new nodes wait until the
			// leader's list includes them, and the leader is restarted only after they are ready.
			s.files = append(s.files, watch.New(source, s.cfg.Watch || source.Option == "members", s.log, s.handleReloadResult))
		}
	}
}

// fileForOption returns the file of an option, or nil if it is not set.
func (s *Server) fileForOption(option string) *watch.File {
	for _, f := range s.files {
		if f.Option == option {
			return f
		}
	}
	return nil
}

// publishFileStatus exposes the reload status of all files except the policies file to INFO and the metrics.
func (s *Server) publishFileStatus() {
	states := map[string]func() (time.Time, bool){}
	for _, f := range s.files {
		if f.Option != "policies" {
			states[f.Option] = f.State
		}
	}
	s.info.RuleFiles = states
}

// publishPolicyFileStatus exposes the status of the policies file to INFO and the metrics. Unlike other files, it
// can also fail without a reload, when a new leader applies it.
func (s *Server) publishPolicyFileStatus() {
	s.info.PolicyMismatch = s.hasPoliciesMismatch
	if f := s.fileForOption("policies"); f != nil {
		s.info.PolicyFile = func() (time.Time, bool) {
			read, rejected := s.policies.State()
			err := f.Err()
			return read, rejected || (err != nil && !s.policiesAppliedSinceError(err)) || s.view.State().Refused != ""
		}
	}
}

// policiesAppliedSinceError reports whether err is from a reload that could not apply the policies, and a leader
// has applied them since.
func (s *Server) policiesAppliedSinceError(err error) bool {
	var file unappliedPoliciesError
	if !errors.As(err, &file) {
		return false
	}
	tx := s.ks.Begin(0)
	defer tx.End()
	return file.Applied(tx)
}

// Reload rereads the files named in the Config, as SIGHUP does for the stint command: policies, rules, members,
// users, passwords, the HTTP token, and all certificates. If a file has an error, its previous content stays in
// use, and the other files are still reloaded. The errors are logged and returned. With Config.Watch, changed files
// are reloaded automatically.
//
// In a cluster, call Reload on every node: policies and rules take effect once a majority of voters have loaded
// them. ctx bounds the wait for a quorum.
func (s *Server) Reload(ctx context.Context) error {
	if isClosed(s.stopping) {
		return ErrClosed
	}
	defer s.flushLog(logFlushTimeoutOnReturn)
	trigger := watch.Signal
	if s.cfg.Standalone == nil {
		trigger = "Reload"
	}
	if len(s.files) == 0 {
		s.log.Info(string(trigger) + ": nothing to reload, because no reloadable file is configured")
	}
	var errs []error
	load := func() {
		for _, f := range s.files {
			errs = append(errs, f.Reload(ctx, trigger))
		}
	}
	if s.revisions == nil {
		load()
	} else if err := s.revisions.Reload(ctx, load); err != nil {
		errs = append(errs, err)
	}
	for _, k := range revision.Kinds {
		s.logReload(k, trigger)
	}
	s.warnRulesWithUnusablePolicy()
	return s.cfg.rewordError(errors.Join(errs...))
}

// reloadFile reloads the file of one option. A failure to load the file is both logged and returned.
func (s *Server) reloadFile(ctx context.Context, option string, trigger watch.Trigger) error {
	f := s.fileForOption(option)
	if f == nil {
		return optionErrorf(option, "the option is not set, so there is no file to reload")
	}
	return f.Reload(ctx, trigger)
}

// handleReloadResult writes the audit line for a reload, and wakes the revision controller so that the node's next
// report includes the result. For ACL LOAD, the client's session writes the audit line instead, because it knows
// the user.
func (s *Server) handleReloadResult(_ context.Context, r watch.Result) {
	line := audit.Line{Via: string(r.Trigger), Action: "reload " + r.Option + " " + r.Path, Result: "ok"}
	if r.Err != nil {
		line.Result = "ERR"
	}
	if r.Trigger != aclLoad {
		audit.Post(s.log, line)
	}
	if r.Trigger == watch.Change {
		s.logReload(revision.Kind(r.Option), r.Trigger)
	}
	if s.revisions != nil {
		s.revisions.Wake()
	}
}

func (s *Server) reloadPolicies(ctx context.Context, a watch.Attempt) error {
	if s.view.State().Manages(revision.Policies) {
		return s.policies.Load(ctx, a, nil)
	}
	leads := func() bool {
		if s.group == nil {
			return false
		}
		m := s.group.Shards()
		return s.group.Status().State == "leader" && (m == nil || m.Self == store.FirstShard)
	}
	return s.policies.Load(ctx, a, leaderWaitStore{s.info.Asker.Store, leads})
}

// leaderWaitStore retries Update while this node has won an election but does not serve as the leader yet. In that
// window Update returns ErrNotLeader, although the node may already have applied its old policies file. Without the
// retry, the node would ignore the new file for the rest of its term.
type leaderWaitStore struct {
	store.Store
	isLeader func() bool
}

func (e leaderWaitStore) Update(ctx context.Context, f func(*engine.Tx)) error {
	for {
		if err := e.Store.Update(ctx, f); !errors.Is(err, store.ErrNotLeader) || !e.isLeader() {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(readyPoll):
		}
	}
}

func (s *Server) reloadRules(_ context.Context, a watch.Attempt) error { return s.rules.Load(a) }

func (s *Server) reloadEnvoyRules(_ context.Context, a watch.Attempt) error {
	return s.envoyRules.Load(a)
}
