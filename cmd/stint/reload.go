package main

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server"
)

// lookAtCertificate is how often a running server checks whether its certificate is about
// to expire: a warning a day is seen, and does not fill the log.
const lookAtCertificate = 24 * time.Hour

// lookAtPolicies is how often the policies that rules name are looked up. POLICY SET and DEL change them at any time,
// and a node of a cluster does not know them at its start.
const lookAtPolicies = 10 * time.Second

// reloader reads the files of TLS and of the password again when a SIGHUP asks
// for it, and warns of a certificate that expires. Systems without that signal
// never send it.
type reloader struct {
	*service
	hup chan os.Signal // holds one: those that come meanwhile ask for nothing else

	done  chan struct{} // closed by stop
	ended chan struct{} // the goroutine has ended; nil: there was none
}

// hangups begins to catch SIGHUP, which would end the process. It waits until run.
func hangups(s *service) *reloader {
	r := &reloader{service: s, hup: make(chan os.Signal, 1), done: make(chan struct{})}
	signal.Notify(r.hup, syscall.SIGHUP)
	return r
}

// run starts the goroutine that reads files again.
func (r *reloader) run(srv *server.Server) {
	r.ended = make(chan struct{})
	ticker := time.NewTicker(lookAtCertificate)
	go func() {
		defer close(r.ended)
		defer ticker.Stop()
		policies := time.NewTicker(lookAtPolicies)
		defer policies.Stop()
		for {
			r.warnPolicies()
			select {
			case <-r.hup:
				r.told.Reload(func() { r.reload(srv) })
			case now := <-ticker.C:
				if r.certs != nil {
					warnCertificate(r.certs.Info(), now, r.log)
				}
			case <-policies.C:
			case <-r.done:
				return
			}
		}
	}()
}

// warnPolicies logs the rules whose policy cannot limit them, whenever that changes.
func (r *reloader) warnPolicies() {
	if r.rules == nil && r.envoyRules == nil {
		return
	}
	if r.node != nil {
		status := r.node.group.Status()
		if ready, _ := status.Ready(); !ready {
			return
		}
	}
	find := func(name string) *policy.Policy {
		tx := r.ks.Begin(0)
		defer tx.End()
		if p := tx.Policy([]byte(name)); p != nil {
			return &p.Policy
		}
		return nil
	}
	if r.rules != nil {
		r.rules.LogPolicyWarnings(find)
	}
	if r.envoyRules != nil {
		r.envoyRules.LogPolicyWarnings(find)
	}
}

// stop ends the goroutine and waits for it, but no longer than within: a file on
// a mount that hangs, or a pipe that nobody writes to, keeps it reading, and
// nothing can end that. A SIGHUP that comes later has no effect.
func (r *reloader) stop(within time.Duration) {
	close(r.done)
	if r.ended == nil {
		return
	}
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case <-r.ended:
	case <-timer.C:
		r.log.Warn("a file that SIGHUP asked to read again gives neither data nor an error; the server ends without it",
			"tls_cert", r.TLSCert, "tls_key", r.TLSKey, "tls_ca", r.TLSCa, "requirepass_file", r.RequirepassFile, "policies", r.Config.Policies,
			"http_token_file", r.HTTPTokenFile, "rules", r.Rules, "envoy_rules", r.EnvoyRules)
	}
}

// reload reads what there is to read. What is wrong changes nothing.
func (r *reloader) reload(srv *server.Server) {
	if r.certs == nil && r.RequirepassFile == "" && r.Config.Policies == "" && r.HTTPTokenFile == "" && r.Rules == "" && r.EnvoyRules == "" {
		r.log.Info("SIGHUP: there is nothing to read again, as no option names a file that is")
		return
	}
	srv.ReloadPolicies()
	if r.rules != nil {
		r.rules.Reload()
	}
	if r.envoyRules != nil {
		r.envoyRules.Reload()
	}
	if r.certs != nil {
		if err := r.certs.Reload(); err != nil {
			r.log.Error("SIGHUP: the TLS files are not taken over, the ones from before stay in use", "error", certificateError(err))
		} else {
			describeCertificate("SIGHUP: the TLS files are read again; new connections use them", r.certs.Info(), r.log)
		}
		warnCertificate(r.certs.Info(), time.Now(), r.log)
		warnReadable("the TLS key", r.TLSKey, r.log)
	}
	if r.RequirepassFile != "" {
		r.reloadPassword(srv)
	}
	if r.HTTPTokenFile != "" {
		r.reloadToken()
	}
}

func (r *reloader) reloadPassword(srv *server.Server) {
	switch password, err := r.Password(); {
	case err != nil:
		r.log.Error("SIGHUP: the password is not taken over, the one from before stays in use", "error", err)
	case srv.SetPassword(password):
		warnInvisible("the password", password, r.log)
		warnReadable("the password file", r.RequirepassFile, r.log)
		r.log.Info("SIGHUP: the password is another one now; clients that have given the former stay", "file", r.RequirepassFile)
	default:
		r.log.Info("SIGHUP: the password is the same", "file", r.RequirepassFile)
	}
}

func (r *reloader) reloadToken() {
	token, err := r.HTTPToken()
	if err != nil {
		r.log.Error("SIGHUP: the HTTP token is not taken over, the one from before stays in use", "error", err)
		return
	}
	warnInvisible("the HTTP token", token, r.log)
	warnReadable("the HTTP token", r.HTTPTokenFile, r.log)
	r.http.Token.Set([]byte(token))
	r.log.Info("SIGHUP: the HTTP token is read again", "file", r.HTTPTokenFile)
}
