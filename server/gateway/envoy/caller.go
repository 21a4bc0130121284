package envoy

import (
	"bytes"
	"slices"
	"unsafe"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/legacykey"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// canonicalizeEntries gives addresses and credentials their one spelling in the descriptor's key, unless the file has a limit
// for the spelling that was sent: two limits must not share a counter.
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

// useCanonicalKey moves a limit from the key that was sent to the respelled one. With an Asker, the former stays if it is in use.
func (x *descriptor) useCanonicalKey(a *ask.Asker, l *ask.Limit, domain []byte) {
	old := legacykey.Key{Key: l.Key, Counter: l.Counter}
	l.Key = rulekey.Descriptor(domain, x.canonical)
	if l.Counter != nil {
		l.Counter = rulekey.EnvoyCounter(domain, l.Key, l.Policy, x.inFile)
	}
	if a != nil {
		legacykey.Choose(a, l, old)
	}
}
