package httplimit

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/inspect"
)

// keyStatus says what the server stores for a key. Between a request's legacy and canonical keys, the higher status
// wins. Apart from networkOverridden and unknown, the order matches server/internal/legacykey, so that rules and
// the middleware choose the same key.
type keyStatus uint8

const (
	unused keyStatus = iota
	counted
	banned
	networkOverridden // a network that contains the key has an override
	overridden
	blocked
	unknown // the lookup has failed
)

const (
	// statusTTL is how long a key's status is cached. It is short, because an operator or a process of an earlier
	// release may change the key at any time.
	statusTTL = time.Second
	// warnEvery is the minimum time between two warnings.
	warnEvery = time.Minute
)

type cachedStatus struct {
	name   string
	status keyStatus
	until  time.Time
}

// legacyKeys preserves the usage and overrides that earlier releases stored under a non-canonical key. A caller
// normally stays on the legacy key while that key has a higher keyStatus than the canonical key. See chooseKey.
type legacyKeys struct {
	client *client.Client
	known  [1024]atomic.Pointer[cachedStatus]
	warned atomic.Int64 // Unix time of the last warning
}

var seed = maphash.MakeSeed()

// chooseKey returns the key under which a request is counted. If both keys have the same status, the canonical key
// wins. from is the caller's address.
func (f *legacyKeys) chooseKey(ctx context.Context, policy string, s keyForms, from netip.Addr) string {
	if s.key == s.legacy {
		return s.key
	}
	legacyStatus := f.lookUpStatus(ctx, policy+":"+s.legacy)
	// Keep a shared legacy key for its own override or block, but not for its network's override. Such a key is
	// often a proxy's address, and an exemption for the proxy's network is not meant for the callers behind it.
	if legacyStatus == unused || (s.shared && legacyStatus < overridden) {
		return s.key
	}
	if canonicalStatus := f.lookUpStatus(ctx, policy+":"+s.key); canonicalStatus >= legacyStatus && canonicalStatus != unknown {
		return s.key
	}
	if s.shared && legacyStatus == overridden {
		// The server applies a proxy's limit or exemption to no other address, so the callers would share the policy's limit.
		if network, err := parsePrefix(s.legacy); err == nil && !network.Contains(from) {
			return s.key
		}
		f.warn(ctx, "several callers share a legacy key from an earlier release, because that key has an override: remove the override to count them separately", "policy", policy)
	}
	return s.legacy
}

// lookUpStatus returns a key's status from the cache or from INSPECT. If INSPECT fails, it returns the stale cached
// status, or unknown.
func (f *legacyKeys) lookUpStatus(ctx context.Context, name string) keyStatus {
	slot := &f.known[maphash.String(seed, name)%uint64(len(f.known))]
	c := unknown
	if last := slot.Load(); last != nil && last.name == name {
		c = last.status
		if time.Now().Before(last.until) {
			return c
		}
	}
	switch fields, err := inspect.Key(ctx, f.client, name); {
	case err == nil:
		c = parseKeyStatus(fields)
	case ctx.Err() != nil:
		return c
	case !errors.Is(err, client.ErrUnavailable): // outages are reported elsewhere
		f.warn(ctx, "cannot look up a key, so callers may be counted under the legacy keys of an earlier release: allow INSPECT for this user in the ACL", "err", err)
	}
	slot.Store(&cachedStatus{name, c, time.Now().Add(statusTTL)})
	return c
}

func parseKeyStatus(fields map[any]any) keyStatus {
	switch {
	case fields["override"] == "BLOCK":
		return blocked
	case fields["override_key"] != nil:
		return networkOverridden
	case fields["override"] != nil:
		return overridden
	case fields["banned_ms"] != nil:
		return banned
	case fields["limit"] != nil:
		return counted
	}
	return unused
}

func (f *legacyKeys) warn(ctx context.Context, text string, attrs ...any) {
	if now, last := time.Now().Unix(), f.warned.Load(); now-last >= int64(warnEvery/time.Second) && f.warned.CompareAndSwap(last, now) {
		slog.WarnContext(ctx, text, attrs...)
	}
}
