package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Digest returns a hash of the normalized ACL file, or "" if there is no file. It is derived from passwords, so
// never display it.
func (s *Set) Digest() string { return s.digest }

// digestOf hashes users in a canonical form that ignores comments, synonyms, whether passwords are plain or hashed,
// and any order that has no effect. Nodes compare digests across releases, so the hashed bytes must not change or
// depend on a release's set of commands.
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

// canonicalCommandRules returns the command rules in a form that can be sorted without losing their precedence.
// Each rule is prefixed with a rank, which exceeds the rank of every earlier rule that it may override. Rules made
// redundant by +@all or -@all are omitted.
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
