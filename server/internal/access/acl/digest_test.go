package acl_test

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/stint-dev/stint/server/internal/access/acl"
)

func TestTheDigestIsThatOfTheMeaning(t *testing.T) {
	hash := fmt.Sprintf("#%x", sha256.Sum256([]byte("p")))
	seen := map[string]string{}
	for _, same := range [][]string{
		{"user a on >p\nuser b off", "# users\r\nuser  b\r\n\r\nuser a " + hash + " ON sanitize-payload"},
		{"user a on >p"},
		{"user a off >p"},
		{"user b on >p"},
		{"user a on >p >q", "user a >q >x on >p <x"},
		{"user a on nopass"},
		{"user a on"},
		{"user a ~x ~y &c &d", "user a &d %W~y ~x %R~y &c"},
		{"user a %R~x ~y &c &d"},
		{"user a ~x ~y &c"},
		{"user a ~* &* +@all", "user a allkeys allchannels allcommands", "user a -get ~* &* +@all +set"},
		{"user a ~* &* +@all -flushall"},
		{"user a +get +set +@limiter", "user a -@all +@limiter +SET +get", "user a -del +set +@limiter +get"},
		{"user a +@read -get"},
		{"user a -get +@read", "user a +@read"},
		{"user a +@write +get -del +set -flushall", "user a +@write -flushall -del +set +get"},
		{"user a +config -config|set"},
		{"user a -config|set +config", "user a +config"},
	} {
		digest := usersOf(t, same[0]).Current().Digest()
		if other, ok := seen[digest]; ok {
			t.Errorf("%q has the digest of %q", same[0], other)
		}
		seen[digest] = same[0]
		for _, text := range same[1:] {
			if usersOf(t, text).Current().Digest() != digest {
				t.Errorf("%q differs from %q", text, same[0])
			}
		}
	}
	if got := acl.New(table, nil).Current().Digest(); got != "" {
		t.Errorf("without a file: %q", got)
	}
}

// Nodes of different releases compare it.
func TestTheDigestNeverChanges(t *testing.T) {
	const want = "47c3353499506daf1bd0e881c8856d92b80ee1cf4b6c26a9c64c35239a038c0e"
	if got := usersOf(t, "user default off\nuser app on >p ~api:* %R~x &c +@limiter -reset +get").Current().Digest(); got != want {
		t.Errorf("got %s", got)
	}
}
