package revision

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// This file is for sidecars, which follow the revision of their upstream.

// RuleKinds are the kinds whose documents a sidecar gets. It gets the policies as a list, with those of POLICY SET.
var RuleKinds = [...]Kind{Rules, EnvoyRules}

// NoToken is the token of a configuration without a revision.
const NoToken = "0"

// Token identifies the revision by its content, because numbers repeat after a restore. It begins with the number.
func (r *Revision) Token() string {
	if r.Number == 0 {
		return NoToken
	}
	known := *r
	known.Warnings = nil // nodes of earlier releases must compute the same token
	sum := sha256.Sum256([]byte(encodeJSON(known)))
	return strconv.FormatUint(r.Number, 10) + "-" + hex.EncodeToString(sum[:16])
}

// NumberOf returns the number in a token, or 0 if it is no token.
func NumberOf(token string) uint64 {
	digits, _, _ := strings.Cut(token, "-")
	if n, err := strconv.ParseUint(digits, 10, 63); err == nil {
		return n
	}
	return 0
}

// DecodeHead is Decode without the reports, which a thousand sidecars would have decoded every second.
func DecodeHead(a *policy.Attachments) *State {
	var only policy.Set
	only.Attach(headName, a.Get(headName))
	s := Decode(only.Attachments())
	s.attachments = a
	return s
}

// Mirror stores a revision of the upstream in a sidecar's set, without a history. packed has the documents that the
// sidecar follows, which need not be valid: State.Manages no other kind.
func Mirror(set *policy.Set, r Revision, packed map[Kind]string) {
	r.Documents = map[Kind]Ref{}
	for _, k := range RuleKinds {
		doc := packed[k]
		if len(doc) > maxPacked { // it may not fit an attachment, and Unpack refuses this as well
			doc = "\x00"
		}
		set.Attach(docPrefix+string(k), doc)
		if doc != "" {
			r.Documents[k] = Ref{ID: packedContentID(doc), Source: r.Source}
		}
	}
	set.Attach(headName, encodeJSON(head{Format: headFormat, Current: r}))
}
