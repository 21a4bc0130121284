package rules

import (
	"bytes"
	"maps"
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// Catalog lets operators' commands look up the limits and keys of a running server's rules. It also keeps the store
// in sync with the rules. It implements command.Rules. Set the fields before the first use. A nil Catalog has no
// rules.
type Catalog struct {
	Requests *Live[[]Request] // nil: no HTTP rules
	Envoy    *Live[*Envoy]    // nil: no Envoy rules

	orphans []string // stored records of removed rules, about which Sync has already warned
}

// ruleSet is a snapshot of the rules in use.
type ruleSet struct {
	requests []Request
	envoy    *Envoy
}

func (c *Catalog) currentRules() ruleSet {
	s := ruleSet{envoy: new(Envoy)}
	if c != nil && c.Requests != nil {
		s.requests = c.Requests.Rules()
	}
	if c != nil && c.Envoy != nil {
		s.envoy = c.Envoy.Rules()
	}
	return s
}

// Names returns the sorted names of all inline limits: one for each HTTP rule with an inline limit, and one for
// each Envoy domain.
func (c *Catalog) Names() []string { return c.currentRules().inlineLimitNames() }

func (s ruleSet) inlineLimitNames() (names []string) {
	for i := range s.requests {
		if name := s.requests[i].Counter; name != "" {
			names = append(names, name)
		}
	}
	names = slices.AppendSeq(names, maps.Keys(s.envoy.representative))
	slices.Sort(names)
	return slices.Compact(names)
}

// Limit returns the inline limit that applies to key under the given counter name. An Envoy domain can have many
// limits. If no descriptor matches the key, as for a network, Limit returns the domain's limit for addresses, or
// else its first inline limit.
func (c *Catalog) Limit(name, key []byte) (policy.Policy, bool) {
	return c.currentRules().findInlineLimit(name, key)
}

func (s ruleSet) findInlineLimit(name, key []byte) (policy.Policy, bool) {
	if domain, entries, _ := rulekey.ParseDescriptor[EnvoyEntry](key); bytes.Equal(rulekey.AppendDomain(nil, domain), name) {
		if l := s.envoy.domains[string(domain)].findInlineLimit(entries); l != nil {
			p, ok := parseInlinePolicy(l.Policy)
			p.Shadow = l.Shadow
			return p, ok
		}
	}
	for i := range s.requests {
		if r := &s.requests[i]; r.Counter == string(name) {
			p, ok := parseInlinePolicy([]byte(r.Policy))
			p.Shadow, p.Fail = r.Shadow, r.Fail
			return p, ok
		}
	}
	return parseInlinePolicy(s.envoy.representative[string(name)])
}

// buildIndexes fills e.representative and e.pathsByName. If several domains map to the same counter name, the
// representative limit comes from the domain that equals the name, or else from the first in sorted order.
func (e *Envoy) buildIndexes() {
	e.representative, e.pathsByName = make(map[string][]byte, len(e.domains)), map[string][]limitPath{}
	for _, domain := range slices.Sorted(maps.Keys(e.domains)) {
		text := []byte(domain)
		name := string(rulekey.AppendDomain(nil, text))
		if e.representative[name] == nil || name[1:] == domain {
			e.representative[name] = e.domains[domain].representativeLimit()
		}
		e.domains[domain].eachLimit(nil, func(path []*descriptor) {
			l, spec := limitPath{text, slices.Clone(path)}, path[len(path)-1].limit.Policy
			counter := withoutTier(string(spec))
			e.pathsByName[counter] = append(e.pathsByName[counter], l)
			if policy.IsInline(spec) {
				e.pathsByName[name] = append(e.pathsByName[name], l)
			}
		})
	}
}

// representativeLimit returns the inline limit that represents a domain: its first per-address limit, or else its
// first inline limit. A domain without inline limits gets a placeholder, because requests can still carry their own
// limit.
func (d *descriptorList) representativeLimit() []byte {
	var best *descriptor
	forAddresses := func(d *descriptor) bool { return d.value == "" && rulekey.NamesAddress(d.key) }
	d.eachLimit(nil, func(path []*descriptor) {
		if d := path[len(path)-1]; policy.IsInline(d.limit.Policy) && (best == nil || (forAddresses(d) && !forAddresses(best))) {
			best = d
		}
	})
	if best == nil {
		return []byte("fixed-window:1:1s")
	}
	return best.limit.Policy
}

// eachLimit calls f with the path to each descriptor that has a limit, in file order.
func (d *descriptorList) eachLimit(path []*descriptor, f func(path []*descriptor)) {
	if d == nil {
		return
	}
	for _, below := range d.all {
		path := append(path, below)
		if below.limit != nil && below.limit.Policy != nil {
			f(path)
		}
		below.below.eachLimit(path, f)
	}
}

// maxKeys bounds the result of Keys.
const maxKeys = 1000

// Keys returns the stored keys under which rules count a caller, for the policy or inline limit called name. caller
// is an address, or the value of a header, cookie, parameter or descriptor. The value of a hashed part may be
// given as "(sha256)=" and its hash. Keys with more than one variable part are not returned. A whole
// descriptor, such as "shop,token=t", gives the key of a limit that Envoy sends with it, if that key is hashed.
func (c *Catalog) Keys(name, caller []byte) (keys []string) {
	s := c.currentRules()
	from, isAddress := policy.ParseNetwork(caller)
	if isAddress {
		caller = policy.AppendNetwork(nil, from)
	}
	digits, isHash := rulekey.HashDigits(string(caller))
	add := func(key []byte) { keys = append(keys, string(name)+":"+string(key)) }
	for i := range s.requests {
		r := &s.requests[i]
		if !r.usesCounterName(string(name)) {
			continue
		}
		for _, parts := range r.keyLayouts(string(name)) {
			switch p := parts[0]; {
			case len(parts) > 1:
			case isHash:
				if p.Hashed {
					add(append([]byte(p.Source()), caller...))
				}
			case p.Hashed && p.From == "header":
				if values := rulekey.Spellings(r.Prefix, p.Name, string(caller)); len(values) > 0 {
					add(rulekey.AppendSecret(nil, p.Source(), values[0], true))
				}
			case p.Hashed:
				if !isAddress {
					add([]byte(p.Source() + rulekey.Hash(p.Source(), string(caller))))
				}
			case p.From == rulekey.All: // return the shared key only if it is named explicitly, so that blocking one caller does not deny everybody
				if string(caller) == rulekey.All {
					add(caller)
				}
			case p.From == "path" && !bytes.HasPrefix(caller, []byte("/")):
			case p.From == "method" && !bytes.Equal(caller, bytes.ToUpper(caller)):
			case p.From == "ip":
				if network, ok := rulekey.Network(r.Prefix, from); ok {
					add(rulekey.AppendPart(nil, "ip", network, true))
				}
			case rulekey.FromURI(p.String()):
				if !isAddress {
					add(rulekey.AppendPart(nil, p.String(), rulekey.Value(p.String(), string(caller)), true))
				}
			case p.From == "header":
				for _, value := range rulekey.Spellings(r.Prefix, p.Name, string(caller)) {
					add(rulekey.AppendPart(nil, p.String(), value, true))
				}
			case isAddress == rulekey.NamesAddress(p.Name) && isAddress == from.IsSingleIP():
				add(rulekey.AppendPart(nil, p.String(), string(caller), true))
			}
		}
	}
	s.eachDescriptor(name, func(domain []byte, path []*descriptor) {
		if isHash {
			if key := s.envoy.keyOfHash(domain, path, digits); key != nil {
				add(key)
			}
		} else if isAddress == from.IsSingleIP() {
			for _, key := range s.envoy.keysOfValue(domain, path, caller, isAddress) {
				add(key)
			}
		}
	})
	if key := s.envoy.hashedKeyOfSentLimit(name, caller); key != nil {
		add(key)
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	return keys[:min(len(keys), maxKeys)]
}

// Forms returns the key patterns of the rules that use the policy or inline limit called name: "ip=* path=*" for
// /check, or "shop,plan=gold,user=*" for Envoy. An address with prefix lengths appears as "ip=*/24/56", and a
// hashed part as "header:X-Api-Key(sha256)=*".
func (c *Catalog) Forms(name []byte) (forms []string) {
	s := c.currentRules()
	for i := range s.requests {
		if r := &s.requests[i]; r.usesCounterName(string(name)) {
			for _, parts := range r.keyLayouts(string(name)) {
				forms = append(forms, r.formatKey(parts))
			}
		}
	}
	s.eachDescriptor(name, func(domain []byte, path []*descriptor) {
		forms = append(forms, string(rulekey.Descriptor(domain, s.envoy.formEntries(path))))
	})
	slices.Sort(forms)
	return slices.Compact(forms)
}

// formatKeyPart formats one part of a key pattern for Forms.
func (r *Request) formatKeyPart(p Part) string {
	switch {
	case p.From == rulekey.All:
		return rulekey.All
	case p.Hashed:
		return rulekey.SecretPart(p.Source()) + "=*"
	case p.isAddress():
		return p.String() + "=*" + rulekey.FormatPrefix(r.Prefix)
	}
	return p.String() + "=*"
}

// eachDescriptor calls f with the path to each descriptor that uses the policy or inline limit called name.
func (s ruleSet) eachDescriptor(name []byte, f func(domain []byte, path []*descriptor)) {
	for _, l := range s.envoy.pathsByName[string(name)] {
		f(l.domain, l.path)
	}
}

// limitPath is the chain of descriptors from a domain down to a descriptor with a limit.
type limitPath struct {
	domain []byte
	path   []*descriptor
}

// usesCounterName reports whether name is one of the rule's policies, or the counter name of its inline limit.
func (r *Request) usesCounterName(name string) bool {
	return (r.Counter == name && name != "") || slices.Contains(r.Origin.policies, name)
}

// keyLayouts returns the rule's key under a policy or counter name, followed by r.NoKey if requests can fall back to
// that key.
func (r *Request) keyLayouts(name string) [][]Part {
	if r.Pass || r.Refuse || !r.mayLackKey() {
		return [][]Part{r.KeyFor(name)}
	}
	return [][]Part{r.KeyFor(name), r.NoKey}
}

// mayLackKey reports whether a request can lack a part of the rule's key.
func (r *Request) mayLackKey() bool {
	return slices.ContainsFunc(r.Key, func(p Part) bool { return p.Name != "" })
}

// countsEachValue reports whether each value that matches d has a counter of its own.
func (d *descriptor) countsEachValue() bool { return d.value == "" || (d.parts != nil && !d.shared) }

// entriesForCaller builds the descriptor entries for path, with caller as the value of exactly one entry and all
// other values fixed by the rules file. It returns nil if that is not possible.
func entriesForCaller(path []*descriptor, caller []byte, isAddress bool) (entries []EnvoyEntry) {
	uses := 0
	for _, d := range path {
		value := []byte(d.valueInStoredKey())
		switch open := d.countsEachValue(); {
		case open && (isAddress != rulekey.NamesAddress(d.key) || (d.parts != nil && !matchWildcardParts(d.parts, caller))):
			return nil
		case open, d.valueInStoredKey() == string(caller):
			value = caller
			uses++
		}
		entries = append(entries, EnvoyEntry{[]byte(d.key), value})
	}
	if uses != 1 {
		return nil
	}
	return entries
}
