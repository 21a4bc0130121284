package diff

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// compareEnvoy compares the limit that each class of requests resolves to. Comparing descriptors would not be
// enough, because Find does not backtrack: a new descriptor without a limit can hide all limits nested under a more
// general descriptor.
func (l *changeList) compareEnvoy(before, after *rules.Envoy) {
	if before == after {
		return
	}
	before, after = cmp.Or(before, new(rules.Envoy)), cmp.Or(after, new(rules.Envoy))
	before.Samples(after, func(class rules.Class, domain string, entries []rules.EnvoyEntry) {
		var e consequenceList
		c := Change{Kind: "envoy-rules", Name: quoteIfUnprintable(class.Label)}
		if len(entries) == 0 {
			switch had, has := before.Has([]byte(domain)), after.Has([]byte(domain)); {
			case had == has:
				return
			case has:
				c.Action, c.After = added, "domain"
			default:
				c.Action, c.Before = removed, "domain"
				e.requireConfirmation("all requests of the domain pass, even those that bring their own limit")
			}
			l.add(e.attachTo(c))
			return
		}
		old, now := findEnvoyMatch(before, class.InOld, domain, entries), findEnvoyMatch(after, class.InNew, domain, entries)
		wasOnlySent := class.IsLeaf && !old.isLimited()
		if wasOnlySent && rekeysSentLimits(before, after, []byte(domain), entries) {
			e.requireConfirmation("limits that Envoy sends start from zero under another key, and overrides and blocks of the old keys no longer apply")
		} else if old.canonicalText() == now.canonicalText() && bytes.Equal(old.key, now.key) {
			return
		}
		if old.isLimited() && now.isLimited() {
			old.showsHashed, now.showsHashed = old.hashed&^now.hashed != 0, now.hashed&^old.hashed != 0
		}
		c.Before, c.After = old.limitTextWithOrigin(), now.limitTextWithOrigin()
		switch {
		case old.EnvoyLimit == nil && now.EnvoyLimit == nil:
			c.Action = changed
		case now.EnvoyLimit == nil || (old.exact && !now.exact):
			c.Action = removed
		case old.EnvoyLimit == nil || (now.exact && !old.exact):
			c.Action = added
		default:
			c.Action = changed
		}
		e.addEnvoyChange(&old, &now, c.Action)
		l.add(e.attachTo(c))
	})
}

// envoyMatch is the limit that a class of Envoy requests resolves to.
type envoyMatch struct {
	*rules.EnvoyLimit // nil: no limit

	exact  bool   // the matched descriptor is specific to this class, not a more general descriptor
	shared bool   // all values that match a pattern share one counter
	key    []byte // the sample request's descriptor, encoded as in counter keys

	hashed      rulekey.EntrySet
	showsHashed bool // an entry is hashed only on this side of the change
}

func findEnvoyMatch(all *rules.Envoy, exact bool, domain string, sample []rules.EnvoyEntry) (f envoyMatch) {
	entries := slices.Clone(sample)
	f.EnvoyLimit = all.Find([]byte(domain), entries)
	if f.EnvoyLimit == nil {
		return f
	}
	f.exact = exact
	for i, e := range entries {
		f.shared = f.shared || !bytes.Equal(e.Value, sample[i].Value)
	}
	f.hashed = all.HashedEntries(f.EnvoyLimit, entries)
	f.key = all.Key([]byte(domain), sample)
	return f
}

// rekeysSentLimits reports whether an edit changes the keys of limits that Envoy sends with a descriptor.
func rekeysSentLimits(before, after *rules.Envoy, domain []byte, sample []rules.EnvoyEntry) bool {
	return before.Has(domain) && after.Has(domain) &&
		before.HashedEntriesOfSentLimit(domain, sample) != after.HashedEntriesOfSentLimit(domain, sample)
}

func (f *envoyMatch) isLimited() bool { return f.EnvoyLimit != nil && !f.Unlimited }

// isUnforced reports whether the descriptor says "force: false".
func (f *envoyMatch) isUnforced() bool {
	return f.isLimited() && !policy.IsInline(f.Policy) && !f.Force && !f.OmitsForce()
}

// canonicalText returns a string that is equal for limits with the same decisions and responses.
func (f *envoyMatch) canonicalText() string {
	if f.EnvoyLimit == nil {
		return ""
	}
	return f.limitText() + "\n" + f.Title
}

// limitTextWithOrigin formats the limit. If the limit comes from a more general descriptor, that descriptor is
// named too.
func (f *envoyMatch) limitTextWithOrigin() string {
	switch {
	case f.EnvoyLimit == nil:
		return ""
	case f.exact:
		return f.limitText()
	}
	return f.limitText() + " (from " + quoteIfUnprintable(f.Origin.Match) + ")"
}

func (f *envoyMatch) limitText() string {
	var all []string
	add := func(has bool, text string) {
		if has {
			all = append(all, text)
		}
	}
	named := f.isLimited() && !policy.IsInline(f.Policy)
	switch {
	case f.Unlimited:
		all = append(all, "unlimited")
	case named:
		all = append(all, "policy "+string(f.Policy))
	case f.Blocked:
		all = append(all, "fixed-window 0 "+string(rulekey.Period(f.Policy)))
	default:
		all = append(all, strings.ReplaceAll(string(f.Policy), ":", " "))
	}
	add(f.Name != "" && !named, "name "+quoteIfUnprintable(f.Name))
	add(len(f.Replaces) > 0, "replaces "+formatSet(f.Replaces, ",", quoteIfUnprintable))
	add(f.Force && named, "force")
	add(f.isUnforced(), "force false")
	add(f.Shadow && f.isLimited(), "shadow_mode")
	add(f.Quota && f.isLimited(), "quota_mode")
	add(f.shared && f.isLimited(), "share_threshold")
	add(f.showsHashed, "hashed")
	return strings.Join(all, "; ")
}

// addEnvoyChange adds the consequences of a change for one class of requests. The counter key of such a request is
// the policy name (or the domain, for a rate_limit) followed by the descriptor.
func (e *consequenceList) addEnvoyChange(old, now *envoyMatch, action string) {
	if now.EnvoyLimit != nil {
		if more := slices.DeleteFunc(slices.Clone(now.Replaces), func(name string) bool {
			return old.EnvoyLimit != nil && slices.Contains(old.Replaces, name)
		}); len(more) > 0 {
			e.requireConfirmation("requests with this limit are no longer limited by " + formatSet(more, ", ", quoteIfUnprintable))
		}
	}
	if now.isLimited() && now.Blocked && !now.Shadow && !now.Quota && (!old.isLimited() || !old.Blocked) {
		e.addNote("every request is denied")
	}
	switch {
	case !old.isLimited():
		return
	case !now.isLimited():
		e.requireConfirmation("these requests are no longer limited, and overrides and blocks no longer apply to them")
		return
	case action == removed:
		e.requireConfirmation("the limit ends, and the limit of " + quoteIfUnprintable(now.Origin.Match) + " applies instead")
	}
	was, wasInline := parseInlineLimit(old.Policy)
	p, isInline := parseInlineLimit(now.Policy)
	switch {
	case wasInline != isInline || (!isInline && withoutTier(string(old.Policy)) != withoutTier(string(now.Policy))):
		e.requireConfirmation("counters start from zero, and overrides and blocks of the old limit no longer apply")
	case !bytes.Equal(old.key, now.key):
		e.requireConfirmation("counters start from zero under another key, and overrides and blocks of the old keys no longer apply")
	case was != p:
		e.addLimitChange(&was, &p)
	default:
		e.addNote("counters, overrides and blocks stay")
	}
	e.addShadowChange(old.Shadow, now.Shadow)
	if now.isUnforced() && !old.isUnforced() {
		e.addNote("a denied hits_addend is not charged, so a cost that Envoy reports after the response is not limited")
	}
	if now.Quota && !old.Quota {
		e.addNote("it denies only when all limits of a request with quota_mode are used up")
	}
}
