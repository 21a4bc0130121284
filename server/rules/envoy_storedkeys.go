package rules

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// This file maps between descriptors and their stored keys, for operators' commands.

// Key returns the key under which a request's descriptor is counted, without the policy or counter name. Its values
// are canonical, unless those would match another rule.
func (e *Envoy) Key(domain []byte, sent []EnvoyEntry) []byte {
	entries := slices.Clone(sent)
	l := e.Find(domain, entries)
	return e.canonicalKey(domain, entries, e.HashedEntries(l, entries))
}

func (e *Envoy) canonicalKey(domain []byte, entries []EnvoyEntry, hashed rulekey.EntrySet) []byte {
	canonical := slices.Clone(entries)
	for i, entry := range entries {
		canonical[i].Value = rulekey.Respell(string(entry.Key), string(entry.Value))
	}
	if e.Find(domain, slices.Clone(canonical)) == e.Find(domain, slices.Clone(entries)) {
		entries = canonical
	}
	return rulekey.AppendDescriptor(nil, domain, entries, hashed)
}

// hashedOn returns the entries that the limit at the end of path always hashes.
func (e *Envoy) hashedOn(path []*descriptor) rulekey.EntrySet {
	return e.keying.limits[path[len(path)-1].limit].always
}

// formEntries returns the entries of a limit's key pattern, with * for each value that comes from the request.
func (e *Envoy) formEntries(path []*descriptor) []EnvoyEntry {
	hashed := e.hashedOn(path)
	entries := make([]EnvoyEntry, len(path))
	for i, d := range path {
		key, value := d.key, d.valueInStoredKey()
		if hashed.Has(i) {
			key, value = rulekey.SecretPart(d.key), d.hash
		}
		entries[i] = EnvoyEntry{[]byte(key), []byte(cmp.Or(value, "*"))}
	}
	return entries
}

// keysOfValue returns the keys under which the limit at the end of path counts a caller: the canonical key, and any
// different legacy key.
func (e *Envoy) keysOfValue(domain []byte, path []*descriptor, caller []byte, isAddress bool) [][]byte {
	entries := entriesForCaller(path, caller, isAddress)
	if entries == nil {
		return nil
	}
	if hashed := e.hashedOn(path); hashed != 0 {
		return [][]byte{e.canonicalKey(domain, entries, hashed)}
	}
	canonical := slices.Clone(entries)
	for i, entry := range entries {
		if path[i].countsEachValue() {
			canonical[i].Value = rulekey.Respell(string(entry.Key), string(entry.Value))
		}
	}
	return [][]byte{rulekey.Descriptor(domain, entries), rulekey.Descriptor(domain, canonical)}
}

// keyOfHash is like keysOfValue for the digits of a caller's hash, but returns one key or nil. A hash cannot be
// compared with a pattern, so every pattern is taken to match.
func (e *Envoy) keyOfHash(domain []byte, path []*descriptor, digits string) []byte {
	hashed := e.hashedOn(path)
	uses, at := 0, 0
	for i, d := range path {
		switch {
		case d.countsEachValue() && !hashed.Has(i):
			return nil
		case d.countsEachValue(), hashed.Has(i) && d.hasHash(digits):
			uses++
			at = i
		}
	}
	if uses != 1 {
		return nil
	}
	entries := e.formEntries(path)
	if path[at].countsEachValue() {
		entries[at].Value = []byte(digits)
	}
	return rulekey.Descriptor(domain, entries)
}

// hashedKeyOfSentLimit returns the key, without a period, of a limit that Envoy sends with a descriptor that is written
// like a plain key. It returns nil if no entry is hashed, or if the domain does not count under name.
func (e *Envoy) hashedKeyOfSentLimit(name, text []byte) []byte {
	domain, entries, _ := rulekey.ParseDescriptor[EnvoyEntry](text)
	hashed := e.HashedEntriesOfSentLimit(domain, entries)
	if hashed == 0 || !bytes.Equal(rulekey.AppendDomain(nil, domain), name) {
		return nil
	}
	return e.canonicalKey(domain, entries, hashed)
}

// hasHash reports whether digits are the hash of d's fixed value, as the file spells it or in canonical form.
func (d *descriptor) hasHash(digits string) bool {
	if d.hash == digits {
		return true
	}
	canonical := string(rulekey.Respell(d.key, d.value))
	return canonical != d.value && rulekey.EntryHash(canonical) == digits
}

// findInlineLimit returns the inline limit that counts under the entries of a stored key, or nil.
func (list *descriptorList) findInlineLimit(entries []EnvoyEntry) *EnvoyLimit {
	if list == nil || len(entries) == 0 {
		return nil
	}
	for _, d := range list.findStored(entries[0]) {
		l := d.limit
		if len(entries) > 1 {
			l = d.below.findInlineLimit(entries[1:])
		}
		if l != nil && policy.IsInline(l.Policy) {
			return l
		}
	}
	return nil
}

// findStored returns the descriptors that may have written an entry of a stored key, the most likely first. A hash
// identifies an exact value, but does not say whether a pattern matches. So the descriptor without a value precedes
// the patterns.
func (list *descriptorList) findStored(stored EnvoyEntry) (all []*descriptor) {
	key, isHashed := rulekey.CutSecret(string(stored.Key))
	if !isHashed {
		if d := list.find(&stored); d != nil {
			all = append(all, d)
		}
		return all
	}
	if d := list.byHash[entry{key, string(stored.Value)}]; d != nil {
		return append(all, d)
	}
	if d := list.exact[entry{key: key}]; d != nil {
		all = append(all, d)
	}
	stored.Key = []byte(key)
	for _, d := range list.patterns {
		if !d.shared && (d.key == key || d.matches(&stored)) {
			all = append(all, d)
		}
	}
	return all
}
