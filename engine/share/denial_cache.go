package share

import (
	"bytes"
	"hash/maphash"
	"math"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Denials remembers the blocks and bans that a server has replied, for a sidecar or a client, which has no copy of
// the server's state. Its failure modes then uphold them. The zero value is empty. Any goroutine may use it.
type Denials struct {
	count atomic.Int32 // of all entries; while it is 0, replies need no lookup

	mu     sync.RWMutex
	tables [numTables]map[uint64]denial // by a hash, so that long keys cost no more
	last   int64                        // when all have ended, unix ns
}

// One blocked network has any number of addresses. Each kind of entry has its own table, so that they evict no other kind.
const (
	keyTable        = iota
	addressKeyTable // keys that are an address or a network, and the blocks of keys together with their From
	addressTable    // addresses that are blocked with any key
	numTables
)

// maxDenials bounds each table at about 1 MiB. Beyond it, a new denial replaces a random one.
const maxDenials = 1 << 14

// reasonAddress is the reason in a reply if only the address of UnlessBlocked is blocked.
const reasonAddress = "address"

// Caller is whom a denial is about.
type Caller struct {
	DB   uint8
	Key  []byte       // as stored: api:alice
	From netip.Prefix // may be zero

	UnlessBlocked netip.Prefix // may be zero
}

type denial struct {
	reason engine.Reason
	limit  int64
	until  int64 // unix ns
}

// forever is the end of a block that has none.
const forever = math.MaxInt64

var seed = maphash.MakeSeed()

// entryID is the place of a denial. The zero value is that of none.
type entryID struct {
	table int
	hash  uint64
}

// entryIDs are the places of all that may deny a caller, in their order of precedence.
type entryIDs [5]entryID

const (
	keyWithFrom = iota // the same as keyAlone without From
	keyAlone
	keyAsAddress  // if the key is an address or a network
	callerAddress // of UnlessBlocked
	callerSubnet  // the /64 around that, which is known only if it was blocked as a key
)

func (c *Caller) cacheEntryIDs() (ids entryIDs) {
	name, key, _ := bytes.Cut(c.Key, []byte(":"))
	locateAddress := func(n netip.Prefix) entryID {
		return entryID{addressTable, maphash.Bytes(seed, name) + uint64(c.DB) + hashNetwork(n)}
	}
	ids[keyAlone] = entryID{keyTable, maphash.Bytes(seed, c.Key) + uint64(c.DB)}
	network, isAddress := policy.ParseNetwork(key)
	if isAddress {
		ids[keyAlone].table = addressKeyTable
	}
	ids[keyWithFrom] = ids[keyAlone]
	if c.From.IsValid() {
		ids[keyWithFrom] = entryID{addressKeyTable, ids[keyAlone].hash ^ hashNetwork(c.From)}
	} else if isAddress {
		ids[keyAsAddress] = locateAddress(network)
	}
	if c.UnlessBlocked.IsValid() {
		ids[callerAddress] = locateAddress(c.UnlessBlocked)
	}
	if c.UnlessBlocked.Bits() > 64 {
		ids[callerSubnet] = locateAddress(netip.PrefixFrom(c.UnlessBlocked.Addr(), 64).Masked())
	}
	return ids
}

func hashNetwork(n netip.Prefix) uint64 {
	var text [17]byte
	*(*[16]byte)(text[:]), text[16] = n.Addr().As16(), byte(n.Bits())
	return maphash.Bytes(seed, text[:])
}

// Empty reports whether Note can be left out for a reply that is no block or ban.
func (d *Denials) Empty() bool { return d.count.Load() == 0 }

// Note takes the reason, limit and wait of the server's reply to a caller at now, unix ns. The request must not have
// had FORCE, which passes blocks and bans. Reasons of failure modes and shadows say nothing of the caller.
func (d *Denials) Note(now int64, c Caller, reason string, most, waitMs int64) {
	ids := c.cacheEntryIDs()
	until := int64(forever)
	if waitMs >= 0 && waitMs < (forever-now)/1e6 {
		until = now + waitMs*1e6
	}
	switch block := (denial{engine.ReasonBlocked, most, until}); reason {
	case engine.ReasonBlocked.String(): // perhaps for its From, which others with this key do not have
		d.add(ids[keyWithFrom], block)
		d.add(ids[keyAsAddress], block)
	case reasonAddress:
		if !d.get(ids[callerSubnet]).isNearlyEqual(block) {
			d.add(ids[callerAddress], block)
		}
	case engine.ReasonBanned.String():
		if waitMs >= 0 { // otherwise the cost exceeds the limit, and the reply does not say when the ban ends
			d.add(ids[keyAlone], denial{engine.ReasonBanned, most, until})
		}
	case engine.ReasonOK.String(), engine.ReasonExempt.String(), engine.ReasonQuota.String(), engine.ReasonReduced.String():
		// The address stays blocked as a key, because a node before 0.5 may have decided without UnlessBlocked.
		d.remove(now, &ids)
	}
}

// isNearlyEqual reports whether two denials have the same reason, and end within a second of each other.
func (n denial) isNearlyEqual(other denial) bool {
	return n.reason == other.reason && max(n.until-other.until, other.until-n.until) < 1e9
}

func (d *Denials) get(id entryID) denial {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.tables[id.table][id.hash]
}

func (d *Denials) add(id entryID, n denial) {
	if id == (entryID{}) || d.get(id).isNearlyEqual(n) {
		return // a flood of one blocked caller must not hold the lock against all others
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tables[id.table] == nil {
		d.tables[id.table] = make(map[uint64]denial)
	}
	table := d.tables[id.table]
	if _, known := table[id.hash]; !known && len(table) >= maxDenials {
		for other := range table {
			delete(table, other)
			break
		}
	}
	table[id.hash], d.last = n, max(d.last, n.until)
	d.count.Store(d.countEntries())
}

func (d *Denials) remove(now int64, ids *entryIDs) {
	d.mu.RLock()
	stale := d.last <= now
	for _, id := range ids {
		stale = stale || (id.hash != 0 && d.tables[id.table][id.hash].until > 0)
	}
	d.mu.RUnlock()
	if !stale {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range ids {
		delete(d.tables[id.table], id.hash)
	}
	if d.last <= now || d.countEntries() == 0 {
		clear(d.tables[:])
		d.last = 0
	}
	d.count.Store(d.countEntries())
}

func (d *Denials) countEntries() (n int32) {
	for _, table := range d.tables {
		n += int32(len(table))
	}
	return n
}

// Find returns the denial of a caller that still holds at now, unix ns. That of its key comes first.
func (d *Denials) Find(now int64, c Caller) (engine.Decision, bool) {
	ids := c.cacheEntryIDs()
	d.mu.RLock()
	defer d.mu.RUnlock()
	for i, id := range ids {
		if n := d.tables[id.table][id.hash]; n.until > now {
			found := Denial(n.reason, n.limit, now, n.until)
			found.ByAddress = i >= callerAddress
			return found, true
		}
	}
	return engine.Decision{}, false
}

// Denial is the decision at now on a caller who is blocked or banned until then, both in unix ns.
func Denial(why engine.Reason, most, now, until int64) engine.Decision {
	waitMs := int64(-1)
	if until < engine.Forever {
		waitMs = (until - now + 1e6 - 1) / 1e6
	}
	return engine.Decision{Result: limit.Result{Limit: most, WaitMs: waitMs, ResetMs: waitMs}, Reason: why}
}
