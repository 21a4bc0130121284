package control

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// This file decides which credentials of new rules are hashed: see revision.Credentials.

// canHash reports whether all nodes of the first shard can hash credentials. level is that of all shards, which is
// also low while a shard is silent. checkFormatLevel then delays the rules, which is better than storing their
// credentials as they are for good.
func (c *Controller) canHash(level int) bool {
	return max(level, c.o.Cluster.Level()) >= policy.DefaultsLevel
}

// recordCredentials adds to d the Credentials that result from replacing the rules of kind k by next, which may be
// nil. It returns next as the nodes will enforce it. Credentials without a record are hashed if hashNew is set.
func (c *Controller) recordCredentials(d *revision.Draft, s *revision.State, k revision.Kind, next *rules.Parsed, hashNew bool) *rules.Parsed {
	known := storedCredentials(s, k)
	known = known.WithPlain(c.o.Rules.InUse(k).PlainCredentials())
	if hashNew {
		known = known.WithHashed(next.Credentials())
	} else {
		known = known.WithPlain(next.Credentials())
	}
	if d.Credentials == nil {
		d.Credentials = map[revision.Kind]revision.Credentials{}
	}
	d.Credentials[k] = known
	return next.WithHashed(known.Hashed)
}

// storedCredentials returns the Credentials of the rules of kind k. A corrupt record counts as empty, so that it does
// not block the change that repairs it.
func storedCredentials(s *revision.State, k revision.Kind) revision.Credentials {
	known, _ := revision.UnpackCredentials(s.PackedCredentials(k))
	return known
}

// warnOfPlainCredentials adds a warning for the credentials that next stores as they are, and old does not.
func (p *plan) warnOfPlainCredentials(old, next *rules.Parsed) {
	before := old.PlainCredentials()
	added := slices.DeleteFunc(next.PlainCredentials(), func(credential string) bool {
		_, found := slices.BinarySearch(before, credential)
		return found || revision.IsUnnamedCredential(credential)
	})
	for _, credential := range added[:min(len(added), maxNamed)] {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the keys %s=… are not hashed, because stint 0.9 has counted or may count under them: mark the credential as secret to hash them", credential))
	}
}

// maxInspectedKeys bounds the search of hasPlainKeys, which blocks the leader's decisions.
const maxInspectedKeys = 200_000

// hasPlainKeys reports whether an override or a counter has a credential of next unhashed. Rules that no revision has
// stored are then not new: an earlier release has enforced them from files.
func hasPlainKeys(tx *engine.Tx, next *rules.Parsed) (found bool) {
	var parts [][]byte
	for _, credential := range slices.DeleteFunc(next.Credentials(), revision.IsUnnamedCredential) {
		_, part, _ := strings.Cut(credential, ":")
		parts = append(parts, []byte(part[max(0, strings.IndexByte(part, ',')):])) // an Envoy entry need not follow its domain
	}
	slices.SortFunc(parts, bytes.Compare)
	parts = slices.CompactFunc(parts, bytes.Equal)
	if len(parts) == 0 {
		return false
	}
	inspect := func(key []byte) {
		found = found || slices.ContainsFunc(parts, func(part []byte) bool { return hasPlainValue(key, part) })
	}
	count := maxInspectedKeys / len(parts)
	tx.ScanOverrides(0, count, inspect)
	tx.Scan(0, count, func(key []byte, _ string) { inspect(key) })
	return found
}

// hasPlainValue reports whether key has the part with a value that is not hashed: see rulekey.AppendPart.
func hasPlainValue(key, part []byte) bool {
	_, rest, _ := bytes.Cut(key, part)
	hasLength := len(rest) > 1 && rest[0] == '(' && rest[1]-'0' <= 9
	return hasLength || bytes.HasPrefix(rest, []byte("="))
}
