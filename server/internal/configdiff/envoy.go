package configdiff

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// compareEnvoy compares what requests get and not descriptors, because Find does not backtrack: a new descriptor
// without a limit can end all limits below a wider one.
func (l *changeList) compareEnvoy(before, after *rules.Envoy) {
	if before == after {
		return
	}
	before, after = cmp.Or(before, new(rules.Envoy)), cmp.Or(after, new(rules.Envoy))
	before.Samples(after, func(class, domain string, entries []rules.EnvoyEntry) {
		var e effects
		c := Change{Kind: "envoy-rules", Name: printable(class)}
		if len(entries) == 0 {
			switch had, has := before.Has([]byte(domain)), after.Has([]byte(domain)); {
			case had == has:
				return
			case has:
				c.Action, c.After = added, "domain"
			default:
				c.Action, c.Before = removed, "domain"
				e.confirm("all requests of the domain pass, even those that bring their own limit")
			}
			l.add(e.of(c))
			return
		}
		old, now := find(before, class, domain, entries), find(after, class, domain, entries)
		if old.meant() == now.meant() && bytes.Equal(old.key, now.key) {
			return
		}
		c.Before, c.After = old.line(), now.line()
		switch {
		case now.EnvoyLimit == nil || (old.own && !now.own):
			c.Action = removed
		case old.EnvoyLimit == nil || (now.own && !old.own):
			c.Action = added
		default:
			c.Action = changed
		}
		e.envoy(&old, &now, c.Action)
		l.add(e.of(c))
	})
}

// found is what a class of Envoy's requests gets.
type found struct {
	*rules.EnvoyLimit // nil: no limit

	own    bool   // the descriptor is for just this class, and not a wider one
	shared bool   // all values of a pattern have one counter
	key    []byte // of the sample
}

func find(all *rules.Envoy, class, domain string, sample []rules.EnvoyEntry) (f found) {
	entries := slices.Clone(sample)
	f.EnvoyLimit = all.Find([]byte(domain), entries)
	if f.EnvoyLimit == nil {
		return f
	}
	f.own = f.Origin.Match == class
	spelled := slices.Clone(entries)
	for i, e := range entries {
		f.shared = f.shared || !bytes.Equal(e.Value, sample[i].Value)
		spelled[i].Value = rulekey.Respell(string(e.Key), string(e.Value))
	}
	if all.Find([]byte(domain), slices.Clone(spelled)) == f.EnvoyLimit { // otherwise the file names this spelling
		entries = spelled
	}
	f.key = rulekey.Descriptor([]byte(domain), entries)
	return f
}

func (f *found) limits() bool { return f.EnvoyLimit != nil && !f.Unlimited }

// meant is the same for limits that decide and respond alike.
func (f *found) meant() string {
	if f.EnvoyLimit == nil {
		return ""
	}
	return f.text() + "\n" + f.Title
}

// line shows the limit, and the descriptor that has it if that is a wider one.
func (f *found) line() string {
	switch {
	case f.EnvoyLimit == nil:
		return ""
	case f.own:
		return f.text()
	}
	return f.text() + " (from " + printable(f.Origin.Match) + ")"
}

func (f *found) text() string {
	var all []string
	add := func(has bool, text string) {
		if has {
			all = append(all, text)
		}
	}
	named := f.limits() && !policy.IsInline(f.Policy)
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
	add(f.Name != "" && !named, "name "+printable(f.Name))
	add(len(f.Replaces) > 0, "replaces "+set(f.Replaces, ",", printable))
	add(f.Force && named, "force")
	add(f.Shadow && f.limits(), "shadow_mode")
	add(f.Quota && f.limits(), "quota_mode")
	add(f.shared && f.limits(), "share_threshold")
	return strings.Join(all, "; ")
}

// envoy adds the consequences for a class of requests. Their key is the descriptor after the name of the policy, or
// of the domain for a rate_limit.
func (e *effects) envoy(old, now *found, action string) {
	if now.EnvoyLimit != nil {
		if more := slices.DeleteFunc(slices.Clone(now.Replaces), func(name string) bool {
			return old.EnvoyLimit != nil && slices.Contains(old.Replaces, name)
		}); len(more) > 0 {
			e.confirm("requests with this limit are no longer limited by " + set(more, ", ", printable))
		}
	}
	if now.limits() && now.Blocked && !now.Shadow && !now.Quota && (!old.limits() || !old.Blocked) {
		e.note("every request is denied")
	}
	switch {
	case !old.limits():
		return
	case !now.limits():
		e.confirm("these requests are no longer limited, and overrides and blocks no longer apply to them")
		return
	case action == removed:
		e.confirm("the limit ends, and that of " + printable(now.Origin.Match) + " applies instead")
	}
	was, wasInline := inline(old.Policy)
	p, isInline := inline(now.Policy)
	switch {
	case wasInline != isInline || (!isInline && withoutTier(string(old.Policy)) != withoutTier(string(now.Policy))):
		e.confirm("counters start from zero, and overrides and blocks of the old limit no longer apply")
	case !bytes.Equal(old.key, now.key):
		e.confirm("counters start from zero under another key, and overrides and blocks of the old keys no longer apply")
	case was != p:
		e.limit(&was, &p)
	default:
		e.note("counters, overrides and blocks stay")
	}
	e.shadow(old.Shadow, now.Shadow)
	if now.Quota && !old.Quota {
		e.note("it denies only when all limits of a request with quota_mode are used up")
	}
}
