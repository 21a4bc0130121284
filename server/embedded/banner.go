package embedded

import (
	"os"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/network"
)

// logStartupBanner logs one line for the server, and one for each certificate and Redis listener.
func (s *Server) logStartupBanner() {
	protected := "yes"
	if s.cfg.Unprotected {
		protected = "no"
	}
	attrs := []any{
		"version", s.process.Version, "pid", os.Getpid(), "durability", s.cfg.Durability,
		"keys", s.countKeys(), "protected_mode", protected, "password", s.secrets.password != "",
		"max_memory", input.FormatSize(s.ks.MaxMemory()), "max_clients", s.cfg.MaxClients,
	}
	switch s.cfg.Durability {
	case DurabilityInterval:
		attrs = append(attrs, "dir", s.cfg.Dir, "interval", input.FormatDuration(s.cfg.Interval), "journal", s.cfg.Journal)
	case DurabilityStrict:
		attrs = append(attrs, "dir", s.cfg.Dir)
		if s.cfg.isClustered() {
			attrs = append(attrs, "node", s.cfg.Raft.NodeID, "raft_addr", s.cfg.Raft.Addr)
		}
	}
	if s.cfg.isSidecar() {
		attrs = []any{
			"version", s.process.Version, "pid", os.Getpid(), "sidecar_of", s.upstream.Name(), "fail", s.cfg.Fail,
			"protected_mode", protected, "password", s.secrets.password != "", "max_clients", s.cfg.MaxClients,
		}
	}
	s.log.Info("stint is ready", attrs...)
	if s.secrets.certs != nil {
		logCertificate("the TLS certificate", s.secrets.certs.Info(), s.log)
	}
	if s.secrets.raft != nil {
		s.secrets.raft.logCertificate("the Raft certificate", s.log)
	}
	for _, a := range s.redis.Addrs() {
		s.log.Info("listening", "addr", network.FormatAddr(a))
	}
	if a := s.redis.ClusterAddr(); a != nil {
		s.log.Info("listening for Redis Cluster clients", "cluster_addr", network.FormatAddr(a))
	}
}

// warnRiskyConfig logs a warning for each setting that is valid but insecure or likely to be unintended.
func (s *Server) warnRiskyConfig() {
	s.secrets.logWarnings(s.log)
	if s.cfg.EnableDebugCommand || s.cfg.DebugClock != nil {
		s.log.Warn("this server is for tests only: DEBUG is enabled or the clock is frozen", "enable-debug-command", s.cfg.EnableDebugCommand, "frozen", s.cfg.DebugClock != nil)
	}
	users := s.secrets.users.Current()
	lacksPassword := s.secrets.password == "" && (!users.FromFile() || users.Find("").NoPass())
	open := s.cfg.Unprotected && lacksPassword
	for _, a := range s.cfg.redisAddrs() {
		switch {
		case !lacksPassword || !s.cfg.isExposedAddr(a):
		case open:
			s.log.Warn("everyone who can reach this address may use the server: there is no password and protected mode is off", "addr", a)
		default:
			s.log.Warn("protected mode rejects remote clients at this address, because there is no password: set --requirepass-file", "addr", a)
		}
	}
	for _, p := range s.cfg.decisionPorts() {
		switch {
		case !s.cfg.lacksToken(p.addr):
		case s.cfg.Unprotected:
			s.log.Warn("everyone who can reach this address may use up the limits of others: there is no --http-token-file and protected mode is off", "addr", p.addr)
		default:
			s.log.Warn("protected mode rejects remote checks at this address, because there is no token: set --http-token-file", "addr", p.addr)
		}
	}
	if s.cfg.isExposedAddr(s.cfg.AdminAddr) {
		may := "read the metrics and policies without a password"
		if !strings.HasPrefix(s.cfg.AdminAddr, tlsPrefix) {
			may += "; a password given to the admin UI is not encrypted"
		}
		if open {
			may = "see and change keys: there is no password and protected mode is off"
		}
		s.log.Warn("everyone who can reach this address may "+may, "addr", s.cfg.AdminAddr)
	}
	warnIfWorldReadable("the password file", s.cfg.PasswordFile, s.log)
	warnIfWorldReadable("the TLS key", s.cfg.TLSKey, s.log)
	warnIfWorldReadable("the Raft TLS key", s.cfg.Raft.TLSKey, s.log)
	warnIfWorldReadable("the upstream's password file", s.cfg.Upstream.PasswordFile, s.log)
	warnIfWorldReadable("the TLS key for the upstream", s.cfg.Upstream.TLSKey, s.log)
}

// countKeys returns the number of keys in all databases, as of the wall clock or Config.DebugClock. It is used
// during startup.
func (s *Server) countKeys() (n int64) {
	now := time.Now().UnixNano()
	if s.cfg.DebugClock != nil {
		now = *s.cfg.DebugClock
	}
	for _, k := range s.ks.Stats(now).Keys {
		n += k
	}
	return n
}
