package main

import (
	"net"
	"os"
	"strings"
	"time"

	"github.com/stint-dev/stint/server"
)

// announce is the banner: one line for each listener, and one for the server.
func (s *service) announce(srv *server.Server) {
	attrs := []any{
		"version", buildVersion(), "pid", os.Getpid(), "durability", s.Durability,
		"keys", s.keys(), "protected_mode", s.ProtectedMode, "password", s.password != "",
		"max_memory", s.MaxMemory.String(), "max_clients", int64(s.MaxClients),
	}
	switch s.Durability {
	case "interval":
		attrs = append(attrs, "dir", s.stateDir(), "interval", s.Interval.String())
	case "strict":
		attrs = append(attrs, "dir", s.stateDir())
		if s.clustered() {
			attrs = append(attrs, "node", s.NodeID, "raft_addr", s.RaftAddr)
		}
	}
	s.log.Info("stint is ready", attrs...)
	if s.certs != nil {
		describeCertificate("the TLS certificate", s.certs.Info(), s.log)
	}
	for _, a := range srv.Addrs() {
		text := a.String()
		if n := a.Network(); n == "unix" || n == "tls" {
			text = n + ":" + text
		}
		s.log.Info("listening", "addr", text)
	}
}

// warn logs what is allowed but may surprise.
func (s *service) warn() {
	if s.certs != nil {
		warnCertificate(s.certs.Info(), time.Now(), s.log)
	}
	if s.EnableDebugCommand || s.DebugClock != nil {
		s.log.Warn("this server is for tests: DEBUG is allowed or the clock is frozen", "enable-debug-command", s.EnableDebugCommand, "frozen", s.DebugClock != nil)
	}
	if most := openFiles(); enoughFiles(most, int(s.MaxClients), s.sockets()) != nil {
		s.log.Warn("the system lets this process open fewer files than --max-clients needs: raise the limit (ulimit -n)", "limit", most, "max-clients", int64(s.MaxClients))
	}
	open := s.ProtectedMode == "no" && s.Requirepass == "" && s.RequirepassFile == ""
	for _, a := range s.Addr {
		bare := strings.TrimPrefix(a, tlsPrefix)
		if bare != a && s.TLSCa != "" {
			continue // only clients with a certificate may
		}
		if host, _, err := net.SplitHostPort(bare); open && err == nil && !loopback(host) {
			s.log.Warn("everyone who can reach this address may use the server: there is no password and protected mode is off", "addr", a)
		}
	}
	if host, _, err := net.SplitHostPort(s.HTTPAddr); err == nil && !loopback(host) && s.HTTPTokenFile == "" {
		s.log.Warn("everyone who can reach this address may use up the limits of others: there is no --http-token-file and protected mode is off", "addr", s.HTTPAddr)
	}
	if host, _, err := net.SplitHostPort(s.AdminAddr); err == nil && !loopback(host) {
		may := "read the metrics and policies without a password; a password given to the page is not encrypted"
		if open {
			may = "see and change keys: there is no password and protected mode is off"
		}
		s.log.Warn("everyone who can reach this address may "+may, "addr", s.AdminAddr)
	}
	warnReadable("the password file", s.RequirepassFile, s.log)
	warnInvisible("the password", s.password, s.log)
	warnInvisible("the HTTP token", s.httpToken, s.log)
	warnReadable("the TLS key", s.TLSKey, s.log)
}

// keys counts the keys of all databases at the time the server begins with.
func (s *service) keys() (n int64) {
	now := time.Now().UnixNano()
	if s.DebugClock != nil {
		now = int64(*s.DebugClock)
	}
	for _, k := range s.ks.Stats(now).Keys {
		n += k
	}
	return n
}
