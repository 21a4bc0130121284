package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/backend/upstream"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/redisapi"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// maxUpstreams bounds the number of upstream addresses, because all of them are dialed concurrently.
const maxUpstreams = 32

// notInSidecar lists the options that a sidecar rejects because it has no state. Dir and all fields of Raft are
// rejected too.
var notInSidecar = []string{"durability", "interval", "journal", "policies", "sentinel-name", "enable-debug-command", "debug-clock"}

func (c *Config) isSidecar() bool { return len(c.Upstream.Addrs) > 0 }

// checkUpstream validates the sidecar options, and rejects options that a sidecar would ignore.
func (c *Config) checkUpstream() error {
	u := &c.Upstream
	for _, o := range c.options() {
		switch {
		case !c.isSidecar():
			if strings.HasPrefix(o.field, "Config.Upstream.") && o.isSet() {
				return optionErrorf(o.flag, "this option applies only to a sidecar: give --upstream too")
			}
		case o.flag == "dir" && o.isSet():
			return optionErrorf("dir", "%q is given, but a sidecar keeps no state: leave the option out, or empty it with --dir=", c.Dir)
		case (o.flag == "cluster-addr" || o.flag == "cluster-advertise") && o.isSet():
			return optionErrorf(o.flag, "a sidecar has no slots: connect to its --addr without cluster mode, or give this option to the upstream")
		case o.flag == "durability" && strings.EqualFold(string(c.Durability), string(DurabilityNone)):
		case (strings.HasPrefix(o.field, "Config.Raft.") || slices.Contains(notInSidecar, o.flag)) && o.isSet():
			return optionErrorf(o.flag, "a sidecar keeps no state, and takes policies and time from its upstream: give this option to the upstream, or leave --upstream out")
		}
	}
	for i, a := range u.Addrs {
		if err := input.CheckAddr(a); err != nil {
			return optionErrorf("upstream", "%v", err)
		}
		if slices.Contains(u.Addrs[:i], a) {
			return optionErrorf("upstream", "%q is given twice", a)
		}
	}
	switch plain := slices.IndexFunc(u.Addrs, func(a string) bool { return !input.IsTLS(a) && !input.IsUnix(a) }); {
	case len(u.Addrs) > maxUpstreams:
		return optionErrorf("upstream", "%d addresses are too many: want at most %d", len(u.Addrs), maxUpstreams)
	case (u.TLSCert == "") != (u.TLSKey == ""):
		return optionErrorf("upstream-tls-cert", "--upstream-tls-cert and --upstream-tls-key belong together: give both or none")
	case u.TLSCA+u.TLSCert != "" && plain >= 0:
		return optionErrorf("upstream", "%q has no TLS, but files for TLS are given: want tls:%s", u.Addrs[plain], u.Addrs[plain])
	}
	return nil
}

// loadUpstreamPassword returns the sidecar's password at its upstream, "" for none.
func (c *Config) loadUpstreamPassword() (string, error) {
	if c.Upstream.PasswordFile == "" {
		return "", nil
	}
	password, err := input.ReadSecret(c.Upstream.PasswordFile, "password")
	if err != nil {
		return "", optionErrorf("upstream-password-file", "%v", err)
	}
	return password, nil
}

func (c *Config) loadUpstreamTLS() (config *tls.Config, err error) {
	u, config := &c.Upstream, &tls.Config{MinVersion: tls.VersionTLS12}
	if u.TLSCA != "" {
		config.RootCAs, err = certs.ReadCAs(u.TLSCA)
	}
	if err == nil && u.TLSCert != "" {
		var set *certs.Set
		if set, err = (certs.Files{Cert: u.TLSCert, Key: u.TLSKey}).Read(); err == nil {
			config.Certificates, err = []tls.Certificate{set.Pair}, set.Damaged
		}
	}
	if file, ok := errors.AsType[*certs.Error](err); ok {
		return nil, optionErrorf("upstream-tls-"+file.File, "%v", file)
	}
	return config, err
}

// ruleKindsFromUpstream returns the kinds of rules that a sidecar fetches from its upstream: the kinds that it can
// serve but has no local file for. An embedding application can serve rules even without a port, through
// Server.Handler.
func (c *Config) ruleKindsFromUpstream() (kinds []revision.Kind) {
	http := c.HTTPAddr != "" || c.Standalone == nil
	if c.RulesFile == "" && http {
		kinds = append(kinds, revision.Rules)
	}
	if c.EnvoyRulesPath == "" && (http || c.GRPCAddr != "") {
		kinds = append(kinds, revision.EnvoyRules)
	}
	return kinds
}

// openUpstream creates the upstream store, and changes conf to run the server as a sidecar.
func (s *Server) openUpstream(conf *redisapi.Config) {
	u := &s.cfg.Upstream
	s.upstream = upstream.New(upstream.Options{
		Addrs: u.Addrs, User: u.User, Password: s.secrets.upstreamPassword, TLS: s.secrets.upstreamTLS,
		Timeout: s.cfg.DecisionTimeout, Sidecars: u.Sidecars, Keyspace: s.ks, Log: s.log, Dial: s.cfg.dialFunc(),
		Follows: s.cfg.ruleKindsFromUpstream(), Rules: s.catalog,
	})
	conf.Upstream, conf.EventLoops = s.upstream, 0
	conf.Rules = nil // the upstream stores the rules' records and counters
	conf.Backup = func() (io.ReadCloser, error) {
		return nil, errors.New("this is a sidecar, which keeps no state: back up its upstream " + s.upstream.Name())
	}
}

func (s *Server) reloadUpstreamPassword(_ context.Context, a watch.Attempt) error {
	path := s.cfg.Upstream.PasswordFile
	password, err := s.cfg.loadUpstreamPassword()
	if err == nil {
		err = rejectPlaceholderSecret(a, "upstream-password-file", path, password)
	}
	if err = cmp.Or(a.Confirm(), err); err != nil {
		a.Failed("the upstream's password file is rejected, the previous password stays in use", s.log, s.cfg.rewordError(err))
		return err
	}
	warnInvisibleChars("the upstream's password", password, s.log)
	s.upstream.SetPassword(password)
	s.log.Info(a.Say("the upstream's password is read again; new connections use it"), "file", path)
	return nil
}

func (s *Server) reloadUpstreamTLS(_ context.Context, a watch.Attempt) error {
	config, err := s.cfg.loadUpstreamTLS()
	if err = cmp.Or(a.Confirm(), err); err != nil {
		a.Failed("the TLS files for the upstream are rejected, the previous ones stay in use", s.log, s.cfg.rewordError(err))
		return err
	}
	s.upstream.SetTLS(config)
	s.log.Info(a.Say("the TLS files for the upstream are read again; new connections use them"))
	return nil
}
