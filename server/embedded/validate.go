package embedded

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/handlers/discovery"
	"github.com/stint-dev/stint/server/internal/redisapi"
)

// Bounds of the options.
const (
	minInterval    = 10 * time.Millisecond // a flush takes two fsyncs, so a shorter interval would saturate the disk
	maxInterval    = time.Hour             // a crash can lose one interval; a longer one is surely a typo
	maxDelay       = 5 * time.Minute       // maximum shutdown delay; a longer one is surely a typo
	minMaxArgument = 4096                  // the longest key must fit
	maxMaxArgument = 512 << 20             // as in Redis
	minMaxOutput   = 1 << 20               // the replies to a batch, and to a client's handshake, must fit
	maxClock       = 1<<62 - 1             // the latest time that the engine supports, unix ns
)

// Validate checks the options and their secret and certificate files, as Start does. It logs warnings, for example
// about a certificate that expires soon. It opens no port and writes no file. Policies and rules are not validated:
// Start and `stint check` do that.
func (c Config) Validate() error {
	if err := c.applyDefaultsAndValidate(); err != nil {
		return c.rewordError(err)
	}
	if err := c.skipMissingSecrets(); err != nil {
		return c.rewordError(err)
	}
	queue := c.newQueuedLogHandler(nil)
	defer queue.Flush(logFlushTimeoutAtExit)
	log := slog.New(queue)
	loaded, err := c.loadSecrets(log)
	loaded.logWarnings(log)
	return c.rewordError(err)
}

// applyDefaultsAndValidate sets the defaults, and checks value ranges and mutually exclusive options.
func (c *Config) applyDefaultsAndValidate() error {
	for _, o := range c.options() {
		if err := o.applyDefault(); err != nil {
			return err
		}
		if c.Standalone == nil {
			o.makePathAbsolute()
		}
	}
	if err := c.checkUpstream(); err != nil {
		return err
	}
	switch {
	case c.Durability != "":
	case c.isClustered():
		c.Durability = DurabilityStrict
	case c.isSidecar():
		c.Durability = DurabilityNone
	default: // also without a directory: a forgotten field or an unset variable must not turn persistence off
		c.Durability = DurabilityInterval
	}
	if abs, err := filepath.Abs(c.Dir); c.Dir != "" && err == nil {
		c.Dir = abs // the working directory may change
	}
	if err := discovery.CheckName(c.SentinelName); err != nil {
		return optionErrorf("sentinel-name", "%v", err)
	}
	return cmp.Or(
		normalizeEnumOption("durability", &c.Durability, "none", "interval", "strict"),
		normalizeEnumOption("journal", &c.Journal, "on", "off"),
		normalizeEnumOption("fail", &c.Fail, "error", "open", "closed", "local"),
		normalizeEnumOption("forwarded-header", &c.ForwardedHeader, "x-forwarded", "forwarded"),
		checkDurationRange("shutdown-delay", c.ShutdownDelay, 0, maxDelay),
		c.checkAddrs(), c.checkClusterPort(), c.checkTLS(), c.checkRaft(), c.checkHTTP(), c.checkRanges(),
	)
}

// normalizeEnumOption lower-cases *value. It returns an error if the result is not one of the allowed values.
func normalizeEnumOption[T ~string](flag string, value *T, allowed ...string) error {
	word := strings.ToLower(string(*value))
	if !slices.Contains(allowed, word) {
		return optionErrorf(flag, "%q is not one of %s", *value, strings.Join(allowed, ", "))
	}
	*value = T(word)
	return nil
}

func (c *Config) checkRanges() error {
	size := input.FormatSize
	switch {
	case c.MaxClients > redisapi.MaxMaxClients:
		return optionErrorf("max-clients", "%d is out of range: want 1 to %d", c.MaxClients, redisapi.MaxMaxClients)
	case c.MaxArgument < minMaxArgument || c.MaxArgument > maxMaxArgument:
		return optionErrorf("max-argument", "%s is out of range: want %s to %s", size(int64(c.MaxArgument)), size(minMaxArgument), size(maxMaxArgument))
	case c.MaxOutput < minMaxOutput:
		return optionErrorf("max-output", "%s is too small: want at least %s", size(int64(c.MaxOutput)), size(minMaxOutput))
	case c.MaxMemory != 0 && c.MaxMemory < redisapi.MinMaxMemory:
		return optionErrorf("max-memory", "%s is too small: want at least %s, or 0 for no limit", size(c.MaxMemory), size(redisapi.MinMaxMemory))
	case c.Password != "" && c.PasswordFile != "":
		return optionErrorf("requirepass-file", "a password is given by --requirepass too: give one of them")
	case c.Dir == "" && c.isClustered():
		return optionErrorf("dir", "a directory is needed for the Raft log")
	case c.Dir == "" && c.Durability != DurabilityNone:
		return optionErrorf("dir", "a directory is needed, or --durability none")
	case c.Raft.Log != "" && c.Raft.Log != persist.LogBolt && c.Raft.Log != persist.LogWAL:
		return optionErrorf("raft-log", "%.80q is not a known log store: want bolt or wal", c.Raft.Log)
	case c.Raft.Log != "" && c.Durability != DurabilityStrict:
		return optionErrorf("raft-log", "there is no Raft log with --durability %s", c.Durability)
	case c.Raft.StaleDenials && c.Durability != DurabilityStrict:
		return optionErrorf("stale-denials", "this option needs a cluster or --durability strict; this server has --durability %s, so no denial waits for a commit", c.Durability)
	case *c.SlowlogMaxLen > redisapi.MaxSlowLog:
		return optionErrorf("slowlog-max-len", "%d is out of range: want 0 to %d", *c.SlowlogMaxLen, redisapi.MaxSlowLog)
	case *c.LatencyThreshold != 0 && *c.LatencyThreshold < time.Millisecond:
		return optionErrorf("latency-threshold", "%v is too short: want at least 1ms, or 0 to disable it", *c.LatencyThreshold)
	case c.DebugClock != nil && *c.DebugClock > maxClock:
		return optionErrorf("debug-clock", "%d is out of range: want unix nanoseconds, 0 to %d", *c.DebugClock, int64(maxClock))
	}
	return checkDurationRange("interval", c.Interval, minInterval, maxInterval)
}

func checkDurationRange(flag string, d, lo, hi time.Duration) error {
	if text := input.FormatDuration; d < lo || d > hi {
		return optionErrorf(flag, "%s is out of range: want %s to %s", text(d), text(lo), text(hi))
	}
	return nil
}
