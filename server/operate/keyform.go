package operate

import (
	"crypto/sha256"
	"net/netip"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/resp"
)

// keyPart is a named value in a rule's key.
type keyPart struct{ Key, Value []byte }

func (p keyPart) isAddress() bool {
	return rulekey.NamesAddress(strings.TrimPrefix(string(p.Key), "header:"))
}

// isCanonicalAddress reports whether value is exactly the address or network text under which the rule counts
// requests. p must be an address part of a keyForm.
func (p keyPart) isCanonicalAddress(value string) bool {
	counted, _ := rulekey.Network(rulekey.ParsePrefix(p.Value), parseNetwork(value))
	return value == counted
}

// isWildcard reports whether this part of a keyForm takes its value from the request.
func (p keyPart) isWildcard() bool { return slices.Contains(p.Value, '*') }

// isPartialHash reports whether the value is only the start of a hash, as in a metric's label. No key has such a part.
func (p keyPart) isPartialHash() bool {
	_, isHashed := rulekey.CutSecret(string(p.Key))
	return isHashed && len(p.Value) < 2*sha256.Size && strings.Trim(string(p.Value), "0123456789abcdef") == ""
}

// keyForm is the pattern of a rule's counter keys. It is one element of a RULES FORMS reply.
type keyForm struct {
	text   string
	domain string // the Envoy domain; empty for an HTTP /check rule
	parts  []keyPart

	isOfSentLimit bool // no rule has the form: see addFormOfSentLimit
}

func parseKeyForm(text string) keyForm {
	if head, _, _ := strings.Cut(text, "="); strings.Contains(head, ",") {
		domain, parts, _ := rulekey.ParseDescriptor[keyPart]([]byte(text))
		return keyForm{text: text, domain: string(domain), parts: parts}
	}
	f := keyForm{text: text}
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		f.parts = append(f.parts, keyPart{[]byte(name), []byte(value)})
	}
	return f
}

// hasMultipleWildcards reports whether the form has two or more wildcard parts. One caller can then have many keys,
// which RULES KEYS cannot list.
func (f keyForm) hasMultipleWildcards() bool {
	i := slices.IndexFunc(f.parts, keyPart.isWildcard)
	return i >= 0 && slices.ContainsFunc(f.parts[i+1:], keyPart.isWildcard)
}

// hasClientAddress reports whether the requests of this form are known to come with an address.
func (f keyForm) hasClientAddress() bool {
	return f.domain == "" || slices.ContainsFunc(f.parts, keyPart.isAddress)
}

// descriptorKey is a key that has been parsed as an Envoy descriptor.
type descriptorKey struct {
	domain []byte
	parts  []keyPart
}

func parseDescriptorKey(key string) descriptorKey {
	descriptor, _ := cutSentPeriod(key)
	domain, parts, _ := rulekey.ParseDescriptor[keyPart]([]byte(descriptor))
	return descriptorKey{domain: domain, parts: parts}
}

// matchDescriptor returns the key's parts, or nil if the key does not have this Envoy form.
func (f keyForm) matchDescriptor(key descriptorKey) []keyPart {
	same := func(want, got keyPart) bool {
		return string(want.Key) == string(got.Key) && (want.isWildcard() || string(want.Value) == string(got.Value))
	}
	if string(key.domain) != f.domain || !slices.EqualFunc(f.parts, key.parts, same) || slices.ContainsFunc(key.parts, keyPart.isPartialHash) {
		return nil
	}
	return key.parts
}

// matchHTTPKey splits key into parts, or returns nil if key does not have this HTTP rule's form.
func (f keyForm) matchHTTPKey(key string) (parts []keyPart) {
	for i, p := range f.parts {
		last := i == len(f.parts)-1
		rest, ok := rulekey.CutPart([]byte(key), string(p.Key), last)
		if !ok {
			return nil
		}
		_, value, _ := strings.Cut(key[:len(key)-len(rest)], "=")
		if !last {
			value = strings.TrimSuffix(value, " ")
		}
		if (string(p.Key) == "ip" && !p.isCanonicalAddress(value)) || value != rulekey.Value(string(p.Key), value) {
			return nil
		}
		parts, key = append(parts, keyPart{p.Key, []byte(value)}), string(rest)
	}
	return parts
}

// keyForms holds the key patterns of one policy or rule.
type keyForms []keyForm

func parseKeyForms(r resp.Reply) (all keyForms) {
	for _, item := range r.Items {
		all = append(all, parseKeyForm(item.Text))
	}
	return all
}

// match returns the first form that matches key, and the key's parts. key must not include the policy prefix.
func (all keyForms) match(key string) (keyForm, []keyPart) {
	descriptor := parseDescriptorKey(key) // once, because a domain can have hundreds of forms, and a caller a key for each
	for _, f := range all {
		var parts []keyPart
		if f.domain != "" {
			parts = f.matchDescriptor(descriptor)
		} else {
			parts = f.matchHTTPKey(key)
		}
		if parts != nil {
			return f, parts
		}
	}
	return keyForm{}, nil
}

// canonicalizesValue reports whether any form stores value in a different spelling. For example, query values are
// lowercased.
func (all keyForms) canonicalizesValue(value string) bool {
	return slices.ContainsFunc(all, func(f keyForm) bool {
		return slices.ContainsFunc(f.parts, func(p keyPart) bool {
			return rulekey.Value(string(p.Key), value) != value || len(rulekey.Spellings(caller.Prefix{}, string(p.Key), value)) > 1
		})
	})
}

// hasCustomIPPrefix reports whether any HTTP rule groups addresses by a custom prefix length.
func (all keyForms) hasCustomIPPrefix() bool {
	return slices.ContainsFunc(all, func(f keyForm) bool { return strings.Contains(f.text, "=*/") && f.domain == "" })
}

// extractAddress returns the IP address or network in key, or the zero Prefix.
func (all keyForms) extractAddress(key string) netip.Prefix {
	_, parts := all.match(key)
	for _, p := range parts {
		if n := parseNetwork(string(p.Value)); p.isAddress() && n.IsValid() {
			return n
		}
	}
	return parseNetwork(key)
}

// looksLikeFullKey reports whether text looks like a rule's complete key, possibly misspelled, rather than a bare
// value.
func (all keyForms) looksLikeFullKey(text string) bool {
	head, _, found := strings.Cut(lowerASCII(text), "=")
	return found && (strings.ContainsAny(head, ":,(") || slices.ContainsFunc(all, func(f keyForm) bool {
		return slices.ContainsFunc(f.parts, func(p keyPart) bool { return strings.HasSuffix(":"+lowerASCII(string(p.Key)), ":"+head) })
	}))
}

func (all keyForms) String() string {
	var texts []string
	for _, f := range all {
		texts = append(texts, f.text)
	}
	return formatShortList(texts)
}

// formatShortList escapes and joins the first five keys, and adds an ellipsis if there are more.
func formatShortList(keys []string) string {
	if len(keys) > 5 {
		keys = append(keys[:5:5], "…")
	}
	return Escape(strings.Join(keys, ", "))
}
