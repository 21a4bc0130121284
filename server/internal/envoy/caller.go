package envoy

import (
	"bytes"
	"slices"
	"unsafe"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/rules"
)

// canonicalizeEntries sets x.canonical to the entries with addresses and credentials in canonical form. It leaves
// x.canonical nil if nothing changes, or if the canonical form would match a different rule, because two limits
// must not share a counter.
func (r *request) canonicalizeEntries(x *descriptor, all *rules.Envoy) {
	for i, e := range x.entries {
		r.value = (caller.Prefix{}).AppendValue(r.value[:0], unsafeString(e.Key), unsafeString(e.Value))
		if !bytes.Equal(r.value, e.Value) {
			if x.canonical == nil {
				x.canonical = slices.Clone(x.entries)
			}
			x.canonical[i].Value = bytes.Clone(r.value)
		}
	}
	if x.canonical != nil && all.Find(r.domain, slices.Clone(x.canonical)) != all.Find(r.domain, slices.Clone(x.entries)) {
		x.canonical = nil
	}
}

func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// useCanonicalKey switches l from the key as sent to the canonical key. If the Asker is not nil, dispatch.ChooseKey
// may keep the key as sent, to preserve its existing usage or overrides. No release stored a hashed key as sent.
func (r *request) useCanonicalKey(a *dispatch.Asker, x *descriptor, l *dispatch.Limit) {
	old := dispatch.LegacyKey{Key: l.Key, Counter: l.Counter}
	r.setKeyAndCounter(l, x, x.canonical)
	if a != nil && x.hashed == 0 {
		dispatch.ChooseKey(a, l, old)
	}
}
