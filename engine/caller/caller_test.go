package caller

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestTheNetworkOfAnAddress(t *testing.T) {
	for address, want := range map[string]string{
		"192.0.2.33":                           "192.0.2.33",
		"2001:db8::1":                          "2001:db8::/64",
		"64:ff9b::192.0.2.33":                  "192.0.2.33", // RFC 6052, section 2.4
		"64:ff9b:1:fffe::192.0.2.33":           "192.0.2.33",
		"64:ff9b:1:0:c0:2:2100:0":              "64:ff9b:1:0:c0:2:2100:0", // under a /64
		"2002:c000:221:7::1":                   "192.0.2.33",
		"2001:0:4136:e378:8000:63bf:3fff:fdd2": "192.0.2.45", // RFC 4380, section 4
		"64:ff9b::10.0.0.1":                    "64:ff9b::a00:1",
		"2002:a00:1::1":                        "2002:a00:1::/64",
		"2002:7f00:1::1":                       "2002:7f00:1::/64",
	} {
		if got := string(Prefix{}.Append(nil, netip.MustParseAddr(address))); got != want {
			t.Errorf("%s counts as %s, want %s", address, got, want)
		}
	}
}

// Operators type stored values, so a second pass must change nothing.
func FuzzAppendValue(f *testing.F) {
	f.Add("Authorization", "dpop \t x y")
	f.Add("X-Real-Ip", "[64:ff9b::1.2.3.4]:80")
	f.Add("remote_address", "fe80::1%eth0")
	f.Fuzz(func(t *testing.T, name, value string) {
		once := string(Prefix{}.AppendValue(nil, name, value))
		if twice := string(Prefix{}.AppendValue(nil, name, once)); twice != once || (once == "") != (value == "") {
			t.Errorf("%s: %q becomes %q, and then %q", name, value, once, twice)
		}
	})
}

// Cookies finds every cookie that net/http does.
func FuzzCookie(f *testing.F) {
	for _, line := range []string{"sid=a", ` x=1;sid ="a b" ;`, `sid=a\; sid=b`, "sid", "sid=a;sid=b", "sid=ü", `sid="`, "SID=a; sid= a"} {
		f.Add(line, "")
	}
	f.Add("sid=a", "sid=b")
	f.Fuzz(func(t *testing.T, first, second string) {
		lines := []string{first, second}
		var got []string
		for name, sent := range Cookies(lines) {
			if value, _ := Unquote(sent); name == "sid" {
				got = append(got, strings.TrimSpace(value))
			}
		}
		cookies := (&http.Request{Header: http.Header{"Cookie": lines}}).CookiesNamed("sid")
		if slices.ContainsFunc(cookies, func(c *http.Cookie) bool { return !slices.Contains(got, strings.TrimSpace(c.Value)) }) {
			t.Errorf("%q: %q, but net/http reads %q", lines, got, cookies)
		}
	})
}
