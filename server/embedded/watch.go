package embedded

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// certificateCheckInterval is how often a running server checks whether its certificate is about
// to expire: a warning a day is seen, and does not fill the log.
const certificateCheckInterval = 24 * time.Hour

// policyCheckInterval is how often the policies that rules name are looked up. POLICY SET and DEL change them at any time,
// and a node of a cluster does not know them at its start. Drift is logged as often.
const policyCheckInterval = 10 * time.Second

// runPeriodicWarnings is the goroutine that warns of what goes wrong by itself over time.
func (s *Server) runPeriodicWarnings() {
	certificate, policies := time.NewTicker(certificateCheckInterval), time.NewTicker(policyCheckInterval)
	defer certificate.Stop()
	defer policies.Stop()
	for {
		s.warnRulesWithUnusablePolicy()
		s.logConfigDrift()
		select {
		case now := <-certificate.C:
			s.secrets.warnCertificates(now, s.log)
		case <-policies.C:
		case <-s.stopping:
			return
		}
	}
}

// watchFiles is the goroutine of Config.Watch.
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

// sighupAdviceFilter drops the advice to send SIGHUP after an edit, which Config.Watch makes needless.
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

// warnRulesWithUnusablePolicy logs the rules whose policy cannot limit them, whenever that changes.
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
