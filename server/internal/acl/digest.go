package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Digest identifies what the file means, or is empty if there is no file. It is derived from passwords, so never show it.
func (s *Set) Digest() string { return s.digest }

// digestOf ignores comments, synonyms, the spelling of passwords, and order where that has no effect. Nodes compare digests
// across releases, so the bytes that are hashed must not change, nor depend on the commands that a release has.
func digestOf(users map[string]*User) string {
	h := sha256.New()
	sorted := func(words []string) string { return strings.Join(slices.Sorted(slices.Values(words)), " ") }
	for _, name := range slices.Sorted(maps.Keys(users)) {
		u := users[name]
		fmt.Fprintf(h, "%s %t %t %t\n%s\n%s\n%s\n%s\n", name, u.on, u.noPass, u.allCommands,
			sorted(u.passwordHashes()), sorted(strings.Fields(u.keyRules())), sorted(u.channels), sorted(u.canonicalCommandRules()))
	}
	return hex.EncodeToString(h.Sum(nil))
}

// canonicalCommandRules returns each command rule after the length of the longest chain of earlier rules that it may override. That
// keeps all of their order that can matter. Rules that only repeat +@all or -@all are left out.
func (u *User) canonicalCommandRules() (ranked []string) {
	ranks := map[string]int{}
	for _, rule := range u.rules {
		rank := 0
		for earlier, n := range ranks {
			if earlier[0] != rule[0] && commandsMayOverlap(earlier[1:], rule[1:]) {
				rank = max(rank, n+1)
			}
		}
		if rank > 0 || (rule[0] == '+') != u.allCommands {
			ranks[rule] = rank
			ranked = append(ranked, fmt.Sprint(rank, rule))
		}
	}
	return ranked
}

// commandsMayOverlap reports whether two commands or categories can have a command in common, in any release.
func commandsMayOverlap(a, b string) bool {
	return a[0] == '@' || b[0] == '@' || strings.HasPrefix(a, b+"|") || strings.HasPrefix(b, a+"|")
}
