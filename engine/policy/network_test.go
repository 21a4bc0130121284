package policy

import (
	"bytes"
	"net/netip"
	"testing"
)

var networkSpellings = map[string]string{
	"203.0.113.9": "203.0.113.9", "ip=203.0.113.9": "203.0.113.9", "203.0.113.9/32": "203.0.113.9", "::ffff:203.0.113.9": "203.0.113.9",
	"198.51.100.7/24": "198.51.100.0/24", "::ffff:198.51.100.0/120": "198.51.100.0/24", "0.0.0.0/0": "0.0.0.0/0",
	"[2001:DB8::1]": "2001:db8::1", "2001:0db8:0:0:0:0:0:1": "2001:db8::1", "fe80::1%eth0": "fe80::1", "ip=2001:db8::/64": "2001:db8::/64", "::/0": "::/0",
	"[fe80::1%eth0]": "fe80::1", "ip=[2001:db8::]/32": "2001:db8::/32", "beef:user": "",
	"": "", "alice": "", "12:34:56": "", "203.0.113.9:443": "", "203.0.113.9/33": "", "203.0.113.9/": "", "203.0.113.9/login": "",
	"203.0.113.09": "", "::ffff:0:0/90": "", "header:X-Key=a ip=203.0.113.9": "", "203.0.113.9%x": "",
}

func TestParseNetwork(t *testing.T) {
	for text, want := range networkSpellings {
		if n, ok := ParseNetwork([]byte(text)); ok != (want != "") || (ok && string(AppendNetwork(nil, n)) != want) {
			t.Errorf("%q: %v %v, want %q", text, n, ok, want)
		}
	}
}

// FuzzParseNetwork holds the parser against net/netip's.
func FuzzParseNetwork(f *testing.F) {
	for text := range networkSpellings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, ok := ParseNetwork([]byte(text))
		if want, err := netip.ParsePrefix(text); err == nil && !want.Addr().Is4In6() && n != want.Masked() {
			t.Fatalf("%q: %v, want %v", text, n, want)
		}
		if want, err := netip.ParseAddr(text); err == nil && want.Zone() == "" && n.Addr() != want.Unmap() {
			t.Fatalf("%q: %v, want %v", text, n, want)
		}
		if again, _ := ParseNetwork(AppendNetwork(nil, n)); ok && again != n {
			t.Fatalf("%q is %v, and read again %v", text, n, again)
		}
	})
}

func TestStoredFormOfARuleWithNetworks(t *testing.T) {
	p, _ := Parse([]byte("a"), bytesOf([]string{"fixed-window", "3", "1ms"}))
	if b := p.Append(nil); b[0] != 1 || p.Level() != 1 {
		t.Errorf("an ordinary policy has format %d and level %d", b[0], p.Level())
	}
	p.Name, p.Migrated, p.Overrides = "@a", true, 7
	p.lengths.add(netip.MustParsePrefix("64.0.0.0/2"))
	p.lengths.add(netip.MustParsePrefix("2001:db8::/64"))
	want := []byte{2, 3, 0, 0, 20, 0, 100, 3, 0, 0xc0, 0x84, 0x3d, 0, 0, 0, 7, 0, 1, 4, '@', 'a'}
	if got := p.Append(nil); !bytes.Equal(got, want) || p.Level() != 4 {
		t.Errorf("%v at level %d, want %v", got, p.Level(), want)
	}
	if got, err := Decode(want); got != p || err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	for n := range len(want) - 2 {
		if _, err := Decode(want[:n]); err == nil {
			t.Errorf("%d bytes are accepted", n)
		}
	}
}
