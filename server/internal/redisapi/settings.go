package redisapi

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/internal/network/certs"
)

// Bounds on settings. CONFIG SET enforces them, and package embedded checks the exported ones at startup.
const (
	// MinMaxMemory is the smallest allowed memory limit in bytes, apart from 0 for no limit. An empty keyspace
	// alone would use much of a smaller limit.
	MinMaxMemory = 1 << 20
	// MaxMaxClients is the largest allowed value of the connection limit.
	MaxMaxClients = 1 << 20
	// MaxSlowLog is the largest number of entries that SLOWLOG can keep.
	MaxSlowLog = introspect.MaxSlowLog
	// maxIdleTimeout is Redis's maximum, 2^31-1 seconds.
	maxIdleTimeout = (1<<31 - 1) * time.Second
)

// initConfigParams fills the table for CONFIG GET and CONFIG SET.
func (s *Server) initConfigParams() {
	s.info.Config = s.configParams()
	slices.SortFunc(s.info.Config, func(a, b introspect.Param) int { return strings.Compare(a.Name, b.Name) })
}

// configParams defines all CONFIG settings. A setting uses Redis's name if Redis has that setting, and otherwise
// the name of its flag.
func (s *Server) configParams() []introspect.Param {
	// fixed is a setting that CONFIG SET cannot change.
	fixed := func(name, flag string, get func() string) introspect.Param {
		return introspect.Param{Name: name, Flag: flag, Get: get}
	}
	// constant is a setting with a fixed value, which exists because Redis tools expect it.
	constant := func(name, value string) introspect.Param {
		return fixed(name, "", func() string { return value })
	}
	// number is a bounded integer setting, stored in an atomic that commands read.
	number := func(name, flag string, minValue, maxValue int64, value func(*introspect.Server) *atomic.Int64) introspect.Param {
		return introspect.Param{
			Name: name, Flag: flag,
			Get: func() string { return strconv.FormatInt(value(s.info).Load(), 10) },
			Set: func(v string) (func(), error) {
				n, err := strconv.ParseInt(v, 10, 64)
				switch {
				case err != nil || strings.HasPrefix(v, "+"):
					return nil, errors.New("argument couldn't be parsed into an integer")
				case n < minValue || n > maxValue:
					return nil, fmt.Errorf("argument must be between %d and %d inclusive", minValue, maxValue)
				}
				return func() { value(s.info).Store(n) }, nil
			},
		}
	}
	// acceptDuration makes a setting accept a duration such as 10ms, as its flag does. A plain integer is still
	// read in the given unit, as in Redis.
	acceptDuration := func(unit time.Duration, p introspect.Param) introspect.Param {
		set := p.Set
		p.Set = func(v string) (func(), error) {
			if d, err := input.ParseDuration(v); err == nil && strings.ContainsFunc(v, unicode.IsLetter) {
				if d%unit != 0 {
					return nil, fmt.Errorf("argument must be a multiple of %v", unit)
				}
				v = strconv.FormatInt(int64(d/unit), 10)
			}
			return set(v)
		}
		return p
	}
	return []introspect.Param{
		fixed("bind", "addr", func() string { return strings.Join(s.cfg.Addrs, " ") }),
		fixed("port", "addr", func() string { return strconv.Itoa(s.info.Port) }),
		fixed("tls-port", "addr", func() string { return strconv.Itoa(s.tlsPort) }),
		fixed("sentinel-name", "sentinel-name", func() string { return s.info.Sentinel.Name }),
		{
			Name: "maxclients", Flag: "max-clients",
			Get: func() string { return strconv.FormatInt(s.transport.Stats().MaxClients, 10) },
			Set: func(v string) (func(), error) {
				n, err := strconv.ParseUint(v, 10, 31)
				if err != nil || n < 1 || n > MaxMaxClients {
					return nil, fmt.Errorf("argument must be between 1 and %d inclusive", MaxMaxClients)
				}
				if check := s.cfg.CheckClients; check != nil {
					if err := check(int(n)); err != nil {
						return nil, err
					}
				}
				return func() { s.transport.SetMaxClients(int(n)) }, nil
			},
		},
		{
			Name: "timeout", Flag: "idle-timeout",
			Get: func() string { return input.FormatSeconds(time.Duration(s.idleTimeout.Load())) },
			Set: func(v string) (func(), error) {
				d, err := input.ParseDuration(v)
				if err != nil || d > maxIdleTimeout {
					return nil, fmt.Errorf("argument must be between 0 and %d seconds, or have a unit, such as 250ms, 30s or 5m", maxIdleTimeout/time.Second)
				}
				return func() {
					s.idleTimeout.Store(int64(d))
					s.transport.SetIdleTimeout(d)
				}, nil
			},
		},
		fixed("event-loops", "event-loops", func() string { return strconv.Itoa(s.cfg.EventLoops) }),
		fixed("max-argument", "max-argument", func() string { return strconv.Itoa(s.cfg.MaxArgument) }),
		fixed("proto-max-bulk-len", "max-argument", func() string { return strconv.Itoa(s.cfg.MaxArgument) }),
		fixed("max-output", "max-output", func() string { return strconv.Itoa(s.cfg.MaxOutput) }),
		{
			// The password is masked, so that dashboards and logs do not show it.
			Name: "requirepass", Flag: "requirepass", Secret: true,
			Get: func() string {
				if s.info.Password.Required() {
					return "********"
				}
				return ""
			},
			Set: func(v string) (func(), error) {
				if s.info.Users.Current().FromFile() {
					return nil, errors.New("with --aclfile, passwords change only in files: edit the file and reload")
				}
				return func() { s.info.Password.Set([]byte(v)) }, nil
			},
		},
		fixed("tls-cert-file", "tls-cert", func() string { return s.certificateFiles().Cert }),
		fixed("tls-key-file", "tls-key", func() string { return s.certificateFiles().Key }),
		fixed("tls-ca-cert-file", "tls-ca", func() string { return s.certificateFiles().CA }),
		fixed("tls-auth-clients", "tls-ca", func() string { return yesNo(s.certificateFiles().CA != "") }),
		{
			Name: "protected-mode", Flag: "protected-mode",
			Get: func() string { return yesNo(!s.info.Unprotected.Load()) },
			Set: func(v string) (func(), error) {
				on, err := input.ParseBool(v)
				if err != nil {
					return nil, errors.New("argument must be 'yes' or 'no'")
				}
				return func() { s.info.Unprotected.Store(!on) }, nil
			},
		},
		fixed("dir", "dir", func() string { return s.cfg.Dir }),
		fixed("durability", "durability", func() string { return s.cfg.Durability }),
		fixed("interval", "interval", func() string { return s.cfg.Interval.String() }),
		fixed("journal", "journal", func() string {
			if s.cfg.Persist != nil && s.cfg.Persist.Info().Journal {
				return "on"
			}
			return "off"
		}),
		{
			Name: "maxmemory", Flag: "max-memory",
			Get: func() string { return strconv.FormatInt(s.cfg.Keyspace.MaxMemory(), 10) },
			Set: func(v string) (func(), error) {
				n, err := input.ParseRedisSize(v)
				if err != nil || (n != 0 && n < MinMaxMemory) {
					return nil, errors.New("argument must be a memory value of at least 1MiB, such as 512MiB, 512mb or 2GiB, or 0 for no limit")
				}
				if s.cfg.Upstream != nil {
					return nil, fmt.Errorf("a sidecar stores no keys: send the command to its upstream, %s", s.cfg.Upstream.Name())
				}
				return func() { s.cfg.Keyspace.SetMaxMemory(n) }, nil
			},
			Share: func(v string) error {
				group, ok := s.cfg.Cluster.(interface{ ShareMaxMemory(int64) error })
				if !ok {
					return nil
				}
				n, _ := input.ParseRedisSize(v) // Set has already validated v
				return group.ShareMaxMemory(n)
			},
		},
		fixed("log-format", "log-format", func() string { return s.cfg.LogFormat }),
		{
			Name: "loglevel", Flag: "log-level",
			Get: s.logLevel,
			Set: s.setLogLevel,
		},
		acceptDuration(time.Microsecond, number("slowlog-log-slower-than", "slowlog-slower-than", -1, math.MaxInt64, func(i *introspect.Server) *atomic.Int64 { return &i.Slowlog.From })),
		number("slowlog-max-len", "slowlog-max-len", 0, introspect.MaxSlowLog, func(i *introspect.Server) *atomic.Int64 { return &i.Slowlog.MaxLen }),
		acceptDuration(time.Millisecond, number("latency-monitor-threshold", "latency-threshold", 0, math.MaxInt64, func(i *introspect.Server) *atomic.Int64 { return &i.Latency.From })),
		fixed("enable-debug-command", "enable-debug-command", func() string { return yesNo(s.cfg.Debug) }),
		fixed("dbfilename", "", func() string { return s.cfg.File }),
		constant("databases", strconv.Itoa(engine.Databases)),
		constant("save", ""),
		constant("appendonly", "no"),
		constant("maxmemory-policy", "noeviction"),
		constant("tcp-keepalive", "60"),
		constant("cluster-enabled", "no"),
	}
}

// certificateFiles returns the TLS file paths, or the zero value without TLS.
func (s *Server) certificateFiles() certs.Files {
	if s.cfg.TLS == nil {
		return certs.Files{}
	}
	return s.cfg.TLS.Files()
}

// logLevels maps the values of CONFIG SET loglevel to levels. verbose, notice and warning are Redis's names.
var logLevels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError,
	"verbose": slog.LevelInfo, "notice": slog.LevelInfo, "warning": slog.LevelWarn,
}

func (s *Server) logLevel() string {
	if s.cfg.LogLevel == nil {
		return "info"
	}
	return strings.ToLower(s.cfg.LogLevel.Level().String())
}

func (s *Server) setLogLevel(v string) (func(), error) {
	level, ok := logLevels[strings.ToLower(v)]
	if !ok {
		return nil, errors.New("argument must be one of debug, info, warn, error")
	}
	if s.cfg.LogLevel == nil {
		return nil, errors.New("the log level of this program cannot be changed")
	}
	return func() { s.cfg.LogLevel.Set(level) }, nil
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
