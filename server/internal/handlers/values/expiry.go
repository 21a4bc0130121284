package values

import (
	"math"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
)

var keyRows = []commandRow{
	{"expire", "0.2.0", -3, free, "key seconds [NX | XX | GT | LT]", "Sets how long a key lives", func(c *command.Ctx) { runExpire(c, seconds, false) }, first, writesValue},
	{"pexpire", "0.2.0", -3, free, "key milliseconds [NX | XX | GT | LT]", "Sets how long a key lives", func(c *command.Ctx) { runExpire(c, milliseconds, false) }, first, writesValue},
	{"expireat", "0.2.0", -3, free, "key unix-time-seconds [NX | XX | GT | LT]", "Sets until when a key lives", func(c *command.Ctx) { runExpire(c, seconds, true) }, first, writesValue},
	{"pexpireat", "0.2.0", -3, free, "key unix-time-milliseconds [NX | XX | GT | LT]", "Sets until when a key lives", func(c *command.Ctx) { runExpire(c, milliseconds, true) }, first, writesValue},
	{"expiretime", "0.2.0", 2, read, "key", "Tells until when a key lives, in seconds of unix time", func(c *command.Ctx) { runExpireTime(c, seconds) }, first, readsValue},
	{"pexpiretime", "0.2.0", 2, read, "key", "Tells until when a key lives, in milliseconds of unix time", func(c *command.Ctx) { runExpireTime(c, milliseconds) }, first, readsValue},
	{"persist", "0.2.0", 2, free, "key", "Has a key live until it is removed", runPersist, first, writesValue},
	{"rename", "0.2.0", 3, write, "key newkey", "Gives a value another key, whatever that held", func(c *command.Ctx) { runRename(c, false) }, firstTwo, slowInRedis(movesValue)},
	{"renamenx", "0.2.0", 3, write, "key newkey", "Gives a value another key if that holds nothing", func(c *command.Ctx) { runRename(c, true) }, firstTwo, movesValue},
}

// unit is a unit of time in ns.
type unit int64

const (
	seconds      unit = 1_000_000_000
	milliseconds unit = 1_000_000
)

// parseExpiry parses a TTL, or a unix time if absolute is set, and returns the expiry time in unix ns. On failure
// it writes an error reply, in which name is the command's name.
func parseExpiry(c *command.Ctx, arg []byte, u unit, absolute bool, name string) (until int64, ok bool) {
	n, ok := parseIntArg(c, arg)
	if !ok {
		return 0, false
	}
	until, ok = computeExpiry(c, n, u, absolute)
	if !ok || n <= 0 {
		c.W.Error("ERR invalid expire time in '" + name + "' command")
		return 0, false
	}
	return until, true
}

// computeExpiry converts a TTL, or a unix time if absolute is set, to an expiry time on the decision clock. ok is
// false on overflow. It may advance the transaction's time, so call it before reading the key.
func computeExpiry(c *command.Ctx, n int64, u unit, absolute bool) (until int64, ok bool) {
	if u == seconds {
		if n > math.MaxInt64/1000 || n < math.MinInt64/1000 {
			return 0, false
		}
		n *= 1000
	}
	if absolute {
		return c.Tx.FromWall(data.End(n)), true
	}
	c.Tx.CatchUp()
	now := c.Tx.Now() / 1_000_000
	if n > math.MaxInt64-now {
		return 0, false
	}
	return data.End(n + now), true
}

func runExpire(c *command.Ctx, u unit, absolute bool) {
	n, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	var nx, xx, gt, lt bool
	for _, word := range c.Args[3:] {
		switch {
		case isOption(word, "NX"):
			nx = true
		case isOption(word, "XX"):
			xx = true
		case isOption(word, "GT"):
			gt = true
		case isOption(word, "LT"):
			lt = true
		default:
			c.W.Error("ERR Unsupported option " + string(word))
			return
		}
	}
	if nx && (xx || gt || lt) {
		c.W.Error("ERR NX and XX, GT or LT options at the same time are not compatible")
		return
	}
	if gt && lt {
		c.W.Error("ERR GT and LT options at the same time are not compatible")
		return
	}
	until, ok := computeExpiry(c, n, u, absolute)
	if !ok {
		c.W.Error("ERR invalid expire time in '" + c.Name() + "' command")
		return
	}
	if data.LastMs(until) <= c.Tx.Now()/1_000_000 {
		until = 0 // expire immediately
	}
	key := c.Args[1]
	if !c.Key(key) {
		return
	}
	now, found := c.Tx.Expiry(key)
	forever := now == engine.Forever
	if !found || (nx && !forever) || (xx && forever) || (gt && until <= now) || (lt && until >= now) {
		c.W.Int(0)
		return
	}
	if err := c.Tx.Expire(key, until); err != nil {
		writeEngineError(c, err)
		return
	}
	c.W.Int(1)
}

func runExpireTime(c *command.Ctx, u unit) {
	if !c.Key(c.Args[1]) {
		return
	}
	switch at, found := c.Tx.Expiry(c.Args[1]); {
	case !found:
		c.W.Int(-2)
	case at == engine.Forever:
		c.W.Int(-1)
	default:
		ms := data.LastMs(c.Tx.Wall(at))
		if u == seconds {
			ms = (ms + 500) / 1000
		}
		c.W.Int(ms)
	}
}

func runPersist(c *command.Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	at, found := c.Tx.Expiry(c.Args[1])
	if !found || at == engine.Forever {
		c.W.Int(0)
		return
	}
	if err := c.Tx.Expire(c.Args[1], engine.Forever); err != nil {
		writeEngineError(c, err)
		return
	}
	c.W.Int(1)
}

func runRename(c *command.Ctx, nx bool) {
	from, to := c.Args[1], c.Args[2]
	if !c.Keys(c.Args[1:]) {
		return
	}
	switch same := string(from) == string(to); {
	case !c.Tx.Exists(from):
		c.W.Error(errNoSuchKey)
		return
	case nx && (same || c.Tx.Exists(to)):
		c.W.Int(0)
		return
	case !same:
		if err := c.Tx.Rename(from, to); err != nil {
			writeEngineError(c, err)
			return
		}
	}
	if nx {
		c.W.Int(1)
	} else {
		c.W.OK()
	}
}
