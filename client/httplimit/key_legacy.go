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

// claim is how strongly a stored key claims a request. The order is that of server/internal/legacykey, so that rules and
// the middleware choose alike.
type claim uint8

const (
	unused claim = iota
	counted
	banned
	networkOverridden // the override is that of a network around the key
	overridden
	blocked
	unknown // the lookup has failed
)

const (
	// claimLasts is how long a lookup is trusted. An operator or a process of an earlier release may write the key.
	claimLasts = time.Second
	// warnEvery is the least time between two warnings.
	warnEvery = time.Minute
)

type knownClaim struct {
	name  string
	claim claim
	until time.Time
}

// formerKeys keeps the usage and the overrides that earlier releases stored under another spelling of a key: its caller
// goes on counting there for as long as that key has the stronger claim.
type formerKeys struct {
	client *client.Client
	known  [1024]atomic.Pointer[knownClaim]
	warned atomic.Int64 // unix time
}

var seed = maphash.MakeSeed()

// choose returns the key under which a request counts. Of equal claims, today's key wins.
func (f *formerKeys) choose(ctx context.Context, policy string, s spelling) string {
	if s.key == s.former {
		return s.key
	}
	theirs := f.claim(ctx, policy+":"+s.former)
	// A shared key is often a proxy's address, and the exemption of the proxy's network is not meant for its callers.
	if theirs == unused || (s.shared && theirs < overridden) {
		return s.key
	}
	if ours := f.claim(ctx, policy+":"+s.key); ours >= theirs && ours != unknown {
		return s.key
	}
	if s.shared && theirs == overridden {
		f.warn(ctx, "several callers count under one key, because it has an override from before they were told apart: remove that", "policy", policy)
	}
	return s.former
}

// claim looks a stored key up. If that fails, the last result stands.
func (f *formerKeys) claim(ctx context.Context, name string) claim {
	slot := &f.known[maphash.String(seed, name)%uint64(len(f.known))]
	c := unknown
	if last := slot.Load(); last != nil && last.name == name {
		c = last.claim
		if time.Now().Before(last.until) {
			return c
		}
	}
	switch fields, err := inspect.Key(ctx, f.client, name); {
	case err == nil:
		c = claimOf(fields)
	case ctx.Err() != nil:
		return c
	case !errors.Is(err, client.ErrUnavailable): // an outage has its own reports
		f.warn(ctx, "a key cannot be looked up, so one caller may count under several keys, or several under one: allow the user INSPECT", "err", err)
	}
	slot.Store(&knownClaim{name, c, time.Now().Add(claimLasts)})
	return c
}

func claimOf(fields map[any]any) claim {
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

func (f *formerKeys) warn(ctx context.Context, text string, attrs ...any) {
	if now, last := time.Now().Unix(), f.warned.Load(); now-last >= int64(warnEvery/time.Second) && f.warned.CompareAndSwap(last, now) {
		slog.WarnContext(ctx, text, attrs...)
	}
}
