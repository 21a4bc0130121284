package redisimport

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// target describes the stint server that receives the keys.
type target struct {
	runID       string
	databases   int
	maxArgument int
	policies    []string // policy names
	free        *int64   // bytes that the import may use on the node at --addr; nil if the node has no memory limit
}

// The import leaves 1/reservedShare of --max-memory free, because a full stint could not create counters for new
// callers.
const reservedShare = 10

// ErrFull is returned when stint has too little free memory to continue the import.
var ErrFull = errors.New("stint is nearly out of memory, and never evicts: raise its --max-memory, or select only the keys of limiters with --match")

func probeTarget(o *Options) (*target, error) {
	nc, err := o.DialTarget()
	if err != nil {
		return nil, err
	}
	c := newConn("stint", nc, o.Timeout)
	defer c.close()
	info, err := c.fetchInfo()
	if err != nil {
		return nil, err
	}
	if info["stint_version"] == "" {
		return nil, errors.New("the server at --addr is not stint: --addr is the target, and the URL is the source")
	}
	if info["cluster_enabled"] == "1" { // the Redis Cluster port redirects clients, and has only one database
		return nil, errors.New("--addr is stint's port for Redis Cluster clients: use the node's main address (its own --addr), which reaches all shards")
	}
	t := &target{runID: info["run_id"], free: availableMemory(info)}
	c.Queue("CONFIG", "GET", "databases")
	c.Queue("CONFIG", "GET", "proto-max-bulk-len")
	c.Queue("POLICY", "LIST")
	replies, err := c.flush()
	if err != nil {
		return nil, err
	}
	setting := func(i, otherwise int) int { // falls back to a default, because the user may lack permission for CONFIG
		if len(replies[i].Items) != 2 {
			return otherwise
		}
		return cmp.Or(int(parseIntOrZero(replies[i].Items[1].Text)), otherwise)
	}
	t.databases, t.maxArgument = setting(0, 16), setting(1, resp.DefaultLimits().MaxArgument)
	for _, fields := range replies[2].Items {
		if len(fields.Items) >= 2 {
			t.policies = append(t.policies, fields.Items[1].Text)
		}
	}
	return t, nil
}

// availableMemory returns how many bytes an import may add, or nil if there is no memory limit.
func availableMemory(info map[string]string) *int64 {
	maxBytes := parseIntOrZero(info["maxmemory"])
	if maxBytes == 0 {
		return nil
	}
	return new(max(0, maxBytes-maxBytes/reservedShare-parseIntOrZero(info["used_memory"])))
}

// checkFreeMemory returns ErrFull if only the reserved share of stint's memory is left.
func (t *target) checkFreeMemory(c *conn) error {
	if t.free == nil {
		return nil
	}
	info, err := c.fetchInfo("memory")
	if free := availableMemory(info); err == nil && free != nil && *free == 0 {
		return ErrFull
	}
	return err
}

// targetClock converts this process's monotonic time to stint's time, so that the wall clocks of this machine and
// of the source do not matter.
type targetClock struct {
	at time.Time
	ms int64 // stint's time at the instant targetClock.at, in unix ms
}

// readClock reads stint's clock. It calls TIME from a script, because scripts run on the leader.
func readClock(c *conn) (targetClock, error) {
	begin := time.Now()
	r, err := c.do("EVAL", "return redis.call('TIME')", "0")
	if err != nil {
		return targetClock{}, err
	}
	if len(r.Items) != 2 {
		return targetClock{}, fmt.Errorf("%s: %w", c.name, resp.ErrNoRedis)
	}
	return targetClock{roundTripMidpoint(begin), parseIntOrZero(r.Items[0].Text)*1000 + parseIntOrZero(r.Items[1].Text)/1000}, nil
}

// Special replies of PEXPIRETIME: the key has no TTL, or does not exist.
const (
	never  = -1
	absent = -2
)

// expiryMs returns the key's expiry on stint's clock, in the format of PEXPIRETIME. Keys are written with an
// absolute expiry, because every delay and retry would extend a relative TTL.
func (c targetClock) expiryMs(e *entry) int64 {
	if e.expires.IsZero() {
		return never
	}
	return max(1, c.ms+e.expires.Sub(c.at).Milliseconds())
}
