package operate

import (
	"strings"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

// canonicalizeWholeKey rewrites a whole key as an operator writes it, such as "header:x-api-key=k1 path=/a", to the
// key that its rule builds. ok is false for a key that needs no change, and for any other text.
func (all keyForms) canonicalizeWholeKey(typed string) (key string, ok bool) {
	if _, parts := all.match(typed); parts != nil {
		return "", false
	}
	maxParts := 0 // a shorter form would take the further parts for its last value
	for _, f := range all {
		built := f.buildKey(typed)
		_, parts := keyForms{f}.match(built)
		if parts != nil && len(f.parts) > maxParts {
			key, maxParts = built, len(f.parts)
		}
	}
	return key, maxParts > 0
}

// buildKey returns the form's key with the values in typed, or "" if typed has other parts.
func (f keyForm) buildKey(typed string) string {
	if f.domain != "" {
		return f.hashDescriptor(typed)
	}
	key := ""
	for i, p := range f.parts {
		last := i == len(f.parts)-1
		name, isHashed := rulekey.CutSecret(string(p.Key))
		if !hasPartPrefix(typed, name) {
			return ""
		}
		text, separator := typed[len(name):], ""
		if !last {
			next, _ := rulekey.CutSecret(string(f.parts[i+1].Key))
			text, typed = cutBeforePart(text, next)
			separator = " "
		}
		marker, value, _ := strings.Cut(text, "=")
		switch _, isHash := rulekey.CutSecret(marker); {
		case isHash:
			key += name + text + separator
		case isHashed:
			key += name + rulekey.Hash(name, value) + separator
		default:
			key += string(rulekey.AppendPart(nil, name, rulekey.Value(name, value), last))
		}
	}
	return key
}

// hasPartPrefix reports whether text begins with the part of that name. The names of headers ignore case.
func hasPartPrefix(text, name string) bool {
	head, _, hasValue := strings.Cut(text, "=")
	head, _, _ = strings.Cut(head, "(")
	isSameHeader := strings.HasPrefix(name, "header:") && lowerASCII(head) == lowerASCII(name)
	return hasValue && (head == name || isSameHeader)
}

// cutBeforePart cuts text at the first space that the part of that name follows.
func cutBeforePart(text, name string) (before, after string) {
	for i := range len(text) {
		if text[i] == ' ' && hasPartPrefix(text[i+1:], name) {
			return text[:i], text[i+1:]
		}
	}
	return text, ""
}

// hashDescriptor hashes the values in key that the Envoy form hashes.
func (f keyForm) hashDescriptor(key string) string {
	key, period := cutSentPeriod(key)
	domain, entries, _ := rulekey.ParseDescriptor[keyPart]([]byte(key))
	if len(entries) != len(f.parts) {
		return ""
	}
	for i, entry := range entries {
		if name := string(entry.Key); rulekey.SecretPart(name) == string(f.parts[i].Key) {
			_, digits, _ := strings.Cut(rulekey.Hash(name, string(entry.Value)), "=")
			entries[i] = keyPart{Key: f.parts[i].Key, Value: []byte(digits)}
		}
	}
	return string(rulekey.Descriptor(domain, entries)) + period
}
