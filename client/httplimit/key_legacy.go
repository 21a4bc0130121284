package httplimit

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/internal/inspect"
)

// keyStatus is how strongly a stored key claims a request. The order is that of server/internal/legacykey, so that rules and
// the middleware choose alike.
type keyStatus uint8

const (
	unused keyStatus = iota
	counted
	banned
	networkOverridden // the override is that of a network around the key
	overridden
	blocked
	unknown // the lookup has failed
)

const (
	// statusTTL is how long a lookup is trusted. An operator or a process of an earlier release may write the key.
	statusTTL = time.Second
	// warnEvery is the least time between two warnings.
	warnEvery = time.Minute
)

type cachedStatus struct {
	name   string
	status keyStatus
	until  time.Time
}

// legacyKeys keeps the usage and the overrides that earlier releases stored under another spelling of a key: its caller
// goes on counting there for as long as that key has the stronger claim.
type legacyKeys struct {
	client *client.Client
	known  [1024]atomic.Pointer[cachedStatus]
	warned atomic.Int64 // unix time
}

var seed = maphash.MakeSeed()

// chooseKey returns the key under which a request counts. Of equal claims, today's key wins.
func (f *legacyKeys) chooseKey(ctx context.Context, policy string, s keyForms) string {
	if s.key == s.legacy {
		return s.key
	}
	legacyStatus := f.lookUpStatus(ctx, policy+":"+s.legacy)
	// A shared key is often a proxy's address, and the exemption of the proxy's network is not meant for its callers.
	if legacyStatus == unused || (s.shared && legacyStatus < overridden) {
		return s.key
	}
	if canonicalStatus := f.lookUpStatus(ctx, policy+":"+s.key); canonicalStatus >= legacyStatus && canonicalStatus != unknown {
		return s.key
	}
	if s.shared && legacyStatus == overridden {
		f.warn(ctx, "several callers count under one key, because it has an override from before they were told apart: remove that", "policy", policy)
	}
	return s.legacy
}

// lookUpStatus looks a stored key up. If that fails, the last result stands.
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
	case !errors.Is(err, client.ErrUnavailable): // an outage has its own reports
		f.warn(ctx, "a key cannot be looked up, so one caller may count under several keys, or several under one: allow the user INSPECT", "err", err)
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
