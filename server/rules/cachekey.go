package rules

import (
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/internal/revision"
)

// ParseEnvoy is ReadEnvoy for the texts of the files, as REVISION GET returns them.
func ParseEnvoy(texts ...[]byte) (*Envoy, error) {
	files := make([]revision.File, len(texts))
	for i, text := range texts {
		files[i] = revision.File{Name: "file " + strconv.Itoa(i+1), Text: text}
	}
	parsed, err := Parse(revision.EnvoyRules, files)
	if err != nil {
		return nil, err
	}
	return parsed.Envoy, nil
}

// Bounds of SplitCacheKey. Callers choose the values, and with them the number of underscores.
const (
	maxSplits       = 16
	maxSplitLookups = 20_000
)

// SplitCacheKey calls visit with each descriptor that envoyproxy/ratelimit joins into the text domain_key_value_key_value,
// if it has a limit or nothing below it; Envoy may send a limit for the latter. There can be several, because that service
// does not escape underscores. It reports whether it has found all. visit must not keep entries.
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

// cacheKeySplitter is one run of SplitCacheKey.
type cacheKeySplitter struct {
	visit           func(domain []byte, entries []EnvoyEntry)
	domain          []byte
	splits, lookups int
}

func (s *cacheKeySplitter) isOverBudget() bool {
	return s.splits > maxSplits || s.lookups > maxSplitLookups
}

// splitEntries tries each beginning of text as the entry that follows those before.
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

// matchesCacheKeyEntry reports whether a cache key would have this entry for a request that matches d.
func (d *descriptor) matchesCacheKeyEntry(e EnvoyEntry) bool {
	if d.shared && string(e.Value) != strings.TrimPrefix(d.joinKeyValue(), string(e.Key)+"_") { // the pattern stands for all its values
		return false
	}
	// api=key_7 also matches {key: api_key, value: 7}, but the file says what Envoy sends.
	return d.wildKey || d.value == "" || string(e.Key) == d.key
}
