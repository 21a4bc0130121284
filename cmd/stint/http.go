package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/admin"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/gateway"
	"github.com/stint-dev/stint/server/gateway/envoy"
)

// checkHTTP checks the options of HTTP.
func (c *Config) checkHTTP() error {
	if _, err := answer.ParseFields(c.HTTPHeaders); err != nil {
		return &optionError{"http-headers", err.Error()}
	}
	if _, err := gateway.ParseProxies(c.TrustedProxies); err != nil {
		return &optionError{"trusted-proxies", err.Error()}
	}
	if c.HTTPAddr == "" {
		for flag, value := range map[string]string{"rules": c.Rules, "envoy-rules": c.EnvoyRules, "http-token-file": c.HTTPTokenFile} {
			if value != "" {
				return &optionError{flag, "it is for HTTP, which is not served: give --http-addr too"}
			}
		}
		return nil
	}
	if err := checkHostPort(c.HTTPAddr); err != nil {
		return &optionError{"http-addr", err.Error()}
	}
	if host, _, _ := net.SplitHostPort(c.HTTPAddr); c.HTTPTokenFile == "" && !loopback(host) && c.ProtectedMode == "yes" {
		return &optionError{"http-addr", fmt.Sprintf("%q can be reached by other machines, and whoever asks can use up the limits of others: give --http-token-file too, or a loopback address like 127.0.0.1:6380, or --protected-mode no to let everybody in", c.HTTPAddr)}
	}
	return nil
}

// sockets is how many open files the server needs besides those of --max-clients: one for each listener, and the
// connections of HTTP.
func (c *Config) sockets() int {
	n := len(c.Addr)
	if c.HTTPAddr != "" {
		n += 1 + gateway.MaxConns
	}
	if c.AdminAddr != "" {
		n += 1 + admin.MaxConns
	}
	return n
}

// serveHTTP opens the listener of --http-addr. Without one it does nothing.
func (s *service) serveHTTP(ctx context.Context, srv *server.Server) (err error) {
	if s.HTTPAddr == "" {
		return nil
	}
	s.http = &gateway.Handler{Asker: &srv.Info().Asker, Rules: s.rules, Log: s.log}
	s.http.Fields, _ = answer.ParseFields(s.HTTPHeaders) // Validate has read these two
	s.http.Proxies, _ = gateway.ParseProxies(s.TrustedProxies)
	s.http.Token.Set([]byte(s.httpToken))
	files := map[string]func() (time.Time, bool){}
	matches := map[string]func(func(name, match string, n int64)){}
	srv.Info().RuleFiles, srv.Info().RuleMatches = files, matches
	if s.rules != nil {
		files["rules"], matches["rules"] = s.rules.State, s.rules.Matches
	}
	if s.envoyRules != nil {
		files["envoy-rules"], matches["envoy-rules"] = s.envoyRules.State, s.envoyRules.Matches
		s.http.Envoy = &envoy.Handler{Asker: s.http.Asker, Fields: s.http.Fields, Rules: s.envoyRules, Log: s.log}
	}
	s.gateway, err = gateway.Serve(ctx, s.HTTPAddr, s.http, s.log)
	return listenError(err, "http-addr")
}
