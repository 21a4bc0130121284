package rules

import (
	"maps"
	"slices"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// This file decides which entries of an Envoy descriptor are hashed in keys. A credential is identified like
// "@shop:shop,api_key". Entries that the file does not name, because Envoy sends the limit or the descriptor's key has
// a wildcard, share one credential, such as "@shop:shop,*".

// entryKeying says which entries of a limit's descriptor are hashed.
type entryKeying struct {
	always rulekey.EntrySet
	byName rulekey.EntrySet // entries that match a wildcard key; hashed if the key that Envoy sends names a credential
}

// envoyKeying is a keying, precomputed for requests.
type envoyKeying struct {
	limits  map[*EnvoyLimit]entryKeying // omits limits that hash nothing
	unnamed map[string]bool             // by domain: whether credentials that the file does not name are hashed
}

// markCredentials sets descriptor.credential and descriptor.hash, and fills list.byHash. "secret: true" covers all
// siblings with the same key, so that a caller keeps its counter when it gets a descriptor of its own.
func (list *descriptorList) markCredentials() {
	if list == nil {
		return
	}
	secretKeys := map[string]bool{}
	for _, d := range list.all {
		if d.secret {
			secretKeys[d.key] = true
		}
	}
	for _, d := range list.all {
		d.secret = secretKeys[d.key]
		d.credential = d.credential || d.secret
		if d.credential && d.value != "" && d.parts == nil {
			if list.byHash == nil {
				list.byHash = map[entry]*descriptor{}
			}
			d.hash = rulekey.EntryHash(d.value)
			list.byHash[entry{d.key, d.hash}] = d
		}
		d.below.markCredentials()
	}
}

// credentialUnder returns the credential on which the hashing of d's entry depends, or "" if there is none.
func (d *descriptor) credentialUnder(domain []byte, l *EnvoyLimit) string {
	key := d.key
	switch {
	case d.shared || d.secret: // with share_threshold, keys contain no value of a request
		return ""
	case d.credential:
	case d.wildKey:
		key = rulekey.AnyEntry
	default:
		return ""
	}
	return counterName(domain, l) + ":" + rulekey.EntryPart(domain, key)
}

func unnamedCredential(domain []byte) string {
	return string(rulekey.AppendDomain(nil, domain)) + ":" + rulekey.EntryPart(domain, rulekey.AnyEntry)
}

// counterName returns the name under which l counts: its policy, or its domain's name for inline limits.
func counterName(domain []byte, l *EnvoyLimit) string {
	if policy.IsInline(l.Policy) {
		return string(rulekey.AppendDomain(nil, domain))
	}
	return withoutTier(string(l.Policy))
}

// listCredentials returns the credentials that no descriptor marks as secret, such as "@shop:shop,api_key".
func (e *Envoy) listCredentials() []string {
	all := map[string]bool{}
	for name, top := range e.domains {
		domain := []byte(name)
		all[unnamedCredential(domain)] = true
		top.eachLimit(nil, func(path []*descriptor) {
			for _, d := range path {
				all[d.credentialUnder(domain, path[len(path)-1].limit)] = true
			}
		})
	}
	delete(all, "")
	return slices.Collect(maps.Keys(all))
}

// applyKeying replaces e.keying.
func (e *Envoy) applyKeying(k keying) {
	e.keying = envoyKeying{limits: map[*EnvoyLimit]entryKeying{}, unnamed: map[string]bool{}}
	for name, top := range e.domains {
		domain := []byte(name)
		e.keying.unnamed[name] = k.hashes(unnamedCredential(domain))
		top.eachLimit(nil, func(path []*descriptor) {
			l := path[len(path)-1].limit
			var entries entryKeying
			for i, d := range path {
				credential := d.credentialUnder(domain, l)
				isHashed := (d.secret && !d.shared) || (credential != "" && k.hashes(credential))
				if isHashed && d.credential {
					entries.always = entries.always.With(i)
				} else if isHashed {
					entries.byName = entries.byName.With(i)
				}
			}
			if entries != (entryKeying{}) {
				e.keying.limits[l] = entries
			}
		})
	}
}

// HashedEntries returns the entries that are hashed in the key of l, which Find has returned for them.
func (e *Envoy) HashedEntries(l *EnvoyLimit, entries []EnvoyEntry) rulekey.EntrySet {
	k := e.keying.limits[l]
	hashed := k.always
	for i := 0; k.byName != 0 && i < len(entries); i++ {
		if k.byName.Has(i) && caller.NamesCredential(string(entries[i].Key)) {
			hashed = hashed.With(i)
		}
	}
	return hashed
}

// HashedEntriesOfSentLimit returns the entries that are hashed in the key of a limit that Envoy sends. Such a limit
// can share the counter of the descriptor's rule, so the rule decides for each entry that it counts by value.
func (e *Envoy) HashedEntriesOfSentLimit(domain []byte, entries []EnvoyEntry) rulekey.EntrySet {
	var secret, shared, hashed rulekey.EntrySet
	var rule *EnvoyLimit
	list := e.domains[string(domain)]
	for i := 0; list != nil && i < len(entries); i++ {
		d := list.find(&entries[i])
		if d == nil {
			break
		}
		if d.secret {
			secret = secret.With(i)
		}
		if d.shared {
			shared = shared.With(i)
		}
		if i == len(entries)-1 && d.limit != nil && !d.limit.Unlimited {
			rule = d.limit
			hashed = e.HashedEntries(rule, entries)
		}
		list = d.below
	}
	hashesUnnamed := e.keying.unnamed[string(domain)]
	for i := range entries {
		if rule != nil && !shared.Has(i) {
			continue
		}
		if secret.Has(i) || (hashesUnnamed && caller.NamesCredential(string(entries[i].Key))) {
			hashed = hashed.With(i)
		}
	}
	return hashed
}
