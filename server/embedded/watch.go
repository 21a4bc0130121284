package embedded

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/grid"
)

// certificateCheckInterval is how often a running server checks whether its certificate is about to expire. One
// warning a day gets noticed without flooding the log.
const certificateCheckInterval = 24 * time.Hour

// policyCheckInterval is how often the server checks the policies that rules refer to, and looks for configuration
// drift. A check at startup is not enough: POLICY SET and DEL can change policies at any time, and a starting
// cluster node does not know them yet.
const policyCheckInterval = 10 * time.Second

// runPeriodicWarnings warns about expiring certificates, rules with an unusable policy and configuration drift,
// until the server stops.
func (s *Server) runPeriodicWarnings() {
	certificate := time.NewTicker(certificateCheckInterval) // off the grid, so that a whole day follows the warning at startup
	defer certificate.Stop()
	for {
		s.warnRulesWithUnusablePolicy()
		s.logConfigDrift()
		select {
		case now := <-certificate.C:
			s.secrets.warnCertificateProblems(now, s.log)
		case <-time.After(grid.Until(time.Now(), policyCheckInterval)):
		case <-s.stopping:
			return
		}
	}
}

// watchFiles runs the file watchers for Config.Watch and the members file, until the server stops.
func (s *Server) watchFiles() {
	ctx, cancel := context.WithCancel(context.Background())
	var watchers sync.WaitGroup
	for _, f := range s.files {
		watchers.Go(func() { f.Watch(ctx) })
	}
	<-s.stopping
	cancel()
	watchers.Wait()
}

// sighupAdviceFilter removes the advice to send SIGHUP from log messages. With Config.Watch, files are reloaded
// automatically.
type sighupAdviceFilter struct{ slog.Handler }

var needlessAdvice = strings.NewReplacer(", and send SIGHUP to all", "", " and send SIGHUP", "")

func (h sighupAdviceFilter) Handle(ctx context.Context, r slog.Record) error {
	r.Message = needlessAdvice.Replace(r.Message)
	return h.Handler.Handle(ctx, r)
}

func (h sighupAdviceFilter) WithAttrs(a []slog.Attr) slog.Handler {
	return sighupAdviceFilter{h.Handler.WithAttrs(a)}
}
func (h sighupAdviceFilter) WithGroup(name string) slog.Handler {
	return sighupAdviceFilter{h.Handler.WithGroup(name)}
}

// warnRulesWithUnusablePolicy logs the rules that cannot be enforced with the policy they name. It logs only when
// the warnings change.
func (s *Server) warnRulesWithUnusablePolicy() {
	if !s.rules.Exist() && !s.envoyRules.Exist() {
		return
	}
	if ready, _ := s.isReady(); !ready {
		return
	}
	set := s.ks.Begin(0).PolicySet()
	s.rules.LogWarningsAgainst(set)
	s.envoyRules.LogWarningsAgainst(set)
}
