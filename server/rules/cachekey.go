package rules

import (
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/revision"
)

// ParseEnvoy parses Envoy's rules from the contents of their files and their sorted hashed credentials, as returned by
// REVISION GET.
func ParseEnvoy(hashed []string, texts ...[]byte) (*Envoy, error) {
	files := make([]revision.File, len(texts))
	for i, text := range texts {
		files[i] = revision.File{Name: "file " + strconv.Itoa(i+1), Text: text}
	}
	parsed, err := Parse(revision.EnvoyRules, files)
	if err != nil {
		return nil, err
	}
	return parsed.WithHashed(hashed).Envoy, nil
}

// Limits on the work of SplitCacheKey. Untrusted callers choose the descriptor values, and so the number of
// underscores to try.
const (
	maxSplits       = 16
	maxSplitLookups = 20_000
)

// SplitCacheKey splits an envoyproxy/ratelimit cache key, domain_key_value_key_value, back into descriptors.
// Several splits may be valid, because that service does not escape underscores. SplitCacheKey calls visit for each
// split that ends at a descriptor with a limit. A leaf descriptor without a limit counts too, because Envoy may
// send the limit in the request. visit must not retain entries. complete is false if the search was cut short.
func (e *Envoy) SplitCacheKey(joined string, visit func(domain []byte, entries []EnvoyEntry)) (complete bool) {
	s := cacheKeySplitter{visit: visit}
	text := []byte(joined)
	for end, c := range text {
		if c == '_' {
			s.domain = text[:end]
			s.splitEntries(e.domains[string(s.domain)], text[end+1:], nil)
		}
	}
	return !s.isOverBudget()
}

// cacheKeySplitter holds the state of one call of SplitCacheKey.
type cacheKeySplitter struct {
	visit           func(domain []byte, entries []EnvoyEntry)
	domain          []byte
	splits, lookups int
}

func (s *cacheKeySplitter) isOverBudget() bool {
	return s.splits > maxSplits || s.lookups > maxSplitLookups
}

// splitEntries tries each prefix of text as the next key_value entry, and recurses on the rest. before holds the
// entries found so far.
func (s *cacheKeySplitter) splitEntries(list *descriptorList, text []byte, before []EnvoyEntry) {
	if list == nil {
		return
	}
	longestKey := list.longest
	if slices.ContainsFunc(list.patterns, func(d *descriptor) bool { return d.wildKey }) {
		longestKey = len(text)
	}
	for keyEnd := range min(len(text), longestKey+1) {
		if text[keyEnd] != '_' {
			continue
		}
		for end := keyEnd + 1; end <= len(text) && !s.isOverBudget(); end++ {
			if end < len(text) && text[end] != '_' {
				continue
			}
			s.lookups++
			e := EnvoyEntry{text[:keyEnd], text[keyEnd+1 : end]}
			switch d := list.find(&e); {
			case d == nil || !d.matchesCacheKeyEntry(e):
			case end < len(text):
				s.splitEntries(d.below, text[end+1:], append(before, e))
			case d.limit != nil && !d.limit.Unlimited, d.below == nil:
				s.splits++
				s.visit(s.domain, append(before, e))
			}
		}
	}
}

// matchesCacheKeyEntry reports whether e could appear in the cache key of a request that matches d.
func (d *descriptor) matchesCacheKeyEntry(e EnvoyEntry) bool {
	if d.shared && string(e.Value) != strings.TrimPrefix(d.joinKeyValue(), string(e.Key)+"_") { // with share_threshold, the cache key contains the pattern instead of the value
		return false
	}
	// Require the key that is written in the file, assuming that Envoy sends that key. Otherwise the split
	// api=key_7 would also match {key: api_key, value: 7}.
	return d.wildKey || d.value == "" || string(e.Key) == d.key
}
