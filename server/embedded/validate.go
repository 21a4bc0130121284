package embedded

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/internal/discovery"
)

// Bounds of the options.
const (
	minInterval    = 10 * time.Millisecond // a flush is two fsyncs; more often than this the disk does nothing else
	maxInterval    = time.Hour             // what is lost in a crash; longer is surely a slip
	maxDelay       = 5 * time.Minute       // of a shutdown; longer is surely a slip
	minMaxArgument = 4096                  // the longest key must fit
	maxMaxArgument = 512 << 20             // as in Redis
	minMaxOutput   = 1 << 20               // the replies to a batch, and to a client's handshake, must fit
	maxClock       = 1<<62 - 1             // latest instant the engine decides at, unix ns
)

// Validate checks the options, and the secrets and certificates that they name, as Start does. It logs warnings about
// those, such as a certificate that expires soon. It opens no port, writes nothing, and leaves policies and rules
// to Start and `stint check`.
func (c Config) Validate() error {
	if err := c.complete(); err != nil {
		return c.reword(err)
	}
	if err := c.skipMissingSecrets(); err != nil {
		return c.reword(err)
	}
	queue := c.queueLog(nil)
	defer queue.Flush(flushAtExit)
	log := slog.New(queue)
	with, err := c.secrets(log)
	with.warn(log)
	return c.reword(err)
}

// complete sets the defaults, and checks ranges and options that exclude one another.
func (c *Config) complete() error {
	for _, o := range c.options() {
		if err := o.complete(); err != nil {
			return err
		}
		if c.Standalone == nil {
			o.anchor()
		}
	}
	if err := c.checkUpstream(); err != nil {
		return err
	}
	switch {
	case c.Durability != "":
	case c.clustered():
		c.Durability = DurabilityStrict
	case c.Dir != "":
		c.Durability = DurabilityInterval
	default:
		c.Durability = DurabilityNone
	}
	if abs, err := filepath.Abs(c.Dir); c.Dir != "" && err == nil {
		c.Dir = abs // the working directory may change
	}
	if err := discovery.CheckName(c.SentinelName); err != nil {
		return bad("sentinel-name", "%v", err)
	}
	return cmp.Or(
		choose("durability", &c.Durability, "none", "interval", "strict"),
		choose("journal", &c.Journal, "on", "off"),
		choose("fail", &c.Fail, "error", "open", "closed", "local"),
		choose("forwarded-header", &c.ForwardedHeader, "x-forwarded", "forwarded"),
		within("shutdown-delay", c.ShutdownDelay, 0, maxDelay),
		c.checkAddrs(), c.checkClusterPort(), c.checkTLS(), c.checkRaft(), c.checkHTTP(), c.checkRanges(),
	)
}

// choose accepts one of some words in any case, and puts it into lower case.
func choose[T ~string](flag string, value *T, allowed ...string) error {
	word := strings.ToLower(string(*value))
	if !slices.Contains(allowed, word) {
		return bad(flag, "%q is not one of %s", *value, strings.Join(allowed, ", "))
	}
	*value = T(word)
	return nil
}

func (c *Config) checkRanges() error {
	size := server.FormatSize
	switch {
	case c.MaxClients > server.MaxMaxClients:
		return bad("max-clients", "%d is out of range: want 1 to %d", c.MaxClients, server.MaxMaxClients)
	case c.MaxArgument < minMaxArgument || c.MaxArgument > maxMaxArgument:
		return bad("max-argument", "%s is out of range: want %s to %s", size(int64(c.MaxArgument)), size(minMaxArgument), size(maxMaxArgument))
	case c.MaxOutput < minMaxOutput:
		return bad("max-output", "%s is too small: want at least %s", size(int64(c.MaxOutput)), size(minMaxOutput))
	case c.MaxMemory != 0 && c.MaxMemory < server.MinMaxMemory:
		return bad("max-memory", "%s is too small: want at least %s, or 0 for no limit", size(c.MaxMemory), size(server.MinMaxMemory))
	case c.Password != "" && c.PasswordFile != "":
		return bad("requirepass-file", "a password is given by --requirepass too: give one of them")
	case c.Dir == "" && c.clustered():
		return bad("dir", "a directory is needed for the Raft log")
	case c.Dir == "" && c.Durability != DurabilityNone:
		return bad("dir", "a directory is needed with --durability %s", c.Durability)
	case c.Raft.Log != "" && c.Raft.Log != persist.LogBolt && c.Raft.Log != persist.LogWAL:
		return bad("raft-log", "%.80q is no log store: want bolt or wal", c.Raft.Log)
	case c.Raft.Log != "" && c.Durability != DurabilityStrict:
		return bad("raft-log", "there is no Raft log with --durability %s", c.Durability)
	case c.Raft.StaleDenials && c.Durability != DurabilityStrict:
		return bad("stale-denials", "it is for a cluster or --durability strict; this server has --durability %s, so no denial waits for a commit", c.Durability)
	case *c.SlowlogMaxLen > server.MaxSlowLog:
		return bad("slowlog-max-len", "%d is out of range: want 0 to %d", *c.SlowlogMaxLen, server.MaxSlowLog)
	case *c.LatencyThreshold != 0 && *c.LatencyThreshold < time.Millisecond:
		return bad("latency-threshold", "%v is too short: want at least 1ms, or 0 for nothing", *c.LatencyThreshold)
	case c.DebugClock != nil && *c.DebugClock > maxClock:
		return bad("debug-clock", "%d is out of range: want unix nanoseconds, 0 to %d", *c.DebugClock, int64(maxClock))
	}
	return within("interval", c.Interval, minInterval, maxInterval)
}

func within(flag string, d, least, most time.Duration) error {
	if text := server.FormatDuration; d < least || d > most {
		return bad(flag, "%s is out of range: want %s to %s", text(d), text(least), text(most))
	}
	return nil
}
