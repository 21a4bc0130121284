package revision

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// This file is for sidecars, which follow the revision of their upstream.

// RuleKinds are the kinds that a sidecar receives as documents. Policies are sent as a list instead, which includes
// the policies created by POLICY SET.
var RuleKinds = [...]Kind{Rules, EnvoyRules}

// NoToken is the token of a configuration without a revision.
const NoToken = "0"

// Token identifies the revision by its number and a hash of its content. The number alone is not enough, because
// numbers repeat after a restore.
func (r *Revision) Token() string {
	if r.Number == 0 {
		return NoToken
	}
	known := *r
	known.Warnings = nil // omit the warnings, so that nodes of earlier releases compute the same token
	sum := sha256.Sum256([]byte(encodeJSON(known)))
	return strconv.FormatUint(r.Number, 10) + "-" + hex.EncodeToString(sum[:16])
}

// NumberOf returns the revision number in a token, or 0 if the token is malformed.
func NumberOf(token string) uint64 {
	digits, _, _ := strings.Cut(token, "-")
	if n, err := strconv.ParseUint(digits, 10, 63); err == nil {
		return n
	}
	return 0
}

// DecodeHead is like Decode, but skips the node reports. With a thousand polling sidecars, the reports would
// otherwise be decoded a thousand times a second.
func DecodeHead(a *policy.Attachments) *State {
	var only policy.Set
	only.Attach(headName, a.Get(headName))
	s := Decode(only.Attachments())
	s.attachments = a
	return s
}

// Mirror stores an upstream revision in a sidecar's policy set, without a history. packed holds the documents that
// the sidecar follows, which need not be valid. State.Manages is then true only for the kinds in packed.
// credentials holds the packed Credentials of each kind, which also apply to the sidecar's own files.
func Mirror(set *policy.Set, r Revision, packed, credentials map[Kind]string) {
	r.Documents = map[Kind]Ref{}
	for _, k := range RuleKinds {
		doc := fitAttachment(packed[k])
		set.Attach(CredentialsName(k), fitAttachment(credentials[k]))
		set.Attach(docPrefix+string(k), doc)
		if doc != "" {
			r.Documents[k] = Ref{ID: packedContentID(doc), Source: r.Source}
		}
	}
	set.Attach(headName, encodeJSON(head{Format: headFormat, Current: r}))
}

// fitAttachment replaces an oversized document, which may not fit in an attachment. Unpack rejects both alike.
func fitAttachment(packed string) string {
	if len(packed) > maxPacked {
		return "\x00"
	}
	return packed
}
