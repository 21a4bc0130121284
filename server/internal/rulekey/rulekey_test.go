package rulekey

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

type pair struct{ Key, Value []byte }

func FuzzKeysReadBack(f *testing.F) {
	f.Add("shop", "a b=c", "x,y%2C")
	f.Add("id", strings.Repeat("k", 65), strings.Repeat("v", 300))
	f.Add("ip(3)=", "ip()=", "ip= ")
	f.Fuzz(func(t *testing.T, a, b, c string) {
		CutPart([]byte(a), "ip", false)
		ParseDescriptor[pair]([]byte(a))
		last := AppendPart(nil, "path", c, true)
		rest, ok := CutPart(append(AppendPart(nil, "header:X", b, false), last...), "header:X", false)
		if _, ends := CutPart(rest, "path", true); !ok || !ends || string(rest) != string(last) {
			t.Errorf("%q and %q: %q is left", b, c, rest)
		}
		domain, e, whole := ParseDescriptor[pair](Descriptor([]byte(a), []pair{{[]byte(b), []byte(c)}}))
		if whole && (string(domain) != a || len(e) != 1 || string(e[0].Key) != b || string(e[0].Value) != c) {
			t.Errorf("%q %q %q: %q %q", a, b, c, domain, e)
		}
		if err := policy.CheckName(AppendDomain(nil, []byte(a))[1:]); err != nil {
			t.Error(err)
		}
	})
}

func TestNamesAddress(t *testing.T) {
	for name, want := range map[string]bool{
		"remote_address": true, "masked_remote_address": true, "X-Real-Ip": true, "Cf-Connecting-Ip": true, "IP": true, "X-Forwarded-For": true,
		"": false, "zip": false, "membership": false, "email_address": false, "X-Api-Key": false,
		"dest_ip": false, "X-Server-Ip": false, "original_dst_ip": false, "upstream_remote_address": false, "observer_ip": true,
	} {
		if NamesAddress(name) != want {
			t.Errorf("%q: want %v", name, want)
		}
	}
}

// Truncating and hashing a long key must not depend on the keys that precede it in the buffer.
func TestAppendDescriptorIgnoresEarlierBytes(t *testing.T) {
	earlier := strings.Repeat("e", 100)
	for size := range 2 * maxDescriptor {
		entries := []pair{{[]byte("k"), []byte(strings.Repeat("v", size))}}
		want := earlier + string(Descriptor([]byte("shop"), entries))
		if got := AppendDescriptor([]byte(earlier), []byte("shop"), entries, 0); string(got) != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}
