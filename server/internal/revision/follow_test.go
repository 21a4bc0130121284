package revision

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Each node hashes its own JSON encoding of the stored revision, and a cluster can mix builds of different Go versions.
func TestTheTokenIsTheSameWithEveryGo(t *testing.T) {
	var set policy.Set
	s := Decode(set.Attachments())
	s.Current = Revision{
		Number: 7,
		Time:   time.Date(2026, 12, 24, 1, 40, 0, 5e8, time.UTC),
		Author: "Zoë <z@a.test> \u2028\xff",
		Source: FromApply,
		Documents: map[Kind]Ref{
			Rules:    {Digest: "c", ID: "d", Source: FromApply},
			Policies: {Digest: "a", ID: "b", Source: FromFiles},
		},
	}
	s.Save(&set)
	const want = "7-fd5fbfcdc8a2141880611517107dc941"
	if got := DecodeHead(set.Attachments()).Current.Token(); got != want {
		t.Errorf("the token is %s, want %s", got, want)
	}
}
