package operate

import (
	"errors"
	"strings"
	"testing"
)

var spellings = map[string]string{
	"203.0.113.9": "203.0.113.9", " 203.0.113.9 ": "203.0.113.9", "203.0.113.9:443": "203.0.113.9", "203.0.113.9/32": "203.0.113.9",
	"::ffff:203.0.113.9": "203.0.113.9", "ip=203.0.113.9": "203.0.113.9", "198.51.100.7/24": "198.51.100.0/24",
	"2001:DB8:0:0:0:0:0:01": "2001:db8::1", "[2001:db8::1]": "2001:db8::1", "[2001:db8::1]:443": "2001:db8::1", "fe80::1%eth0": "fe80::1",

	"alice": "", "1.2.3": "", "1.x": "", "12:30": "", "203.0.113.9:alice": "", "203.0.113.9/login": "", "203.0.113.9-login": "",
	"aa:bb:cc:dd:ee:ff": "", "2030-01-01": "", "user::7": "", "2030/01": "",
}

var misspellings = map[string]string{
	"198.51.100.0/33": "0 to 32, as in 198.51.100.0/24", "2001:db8::/129": "0 to 128, as in 2001:db8::/64", "198.51.100.0/": "as in 198.51.100.0/24",
	"198.51.100.*": "write 198.51.100.0/24", "198.51.x.x": "write 198.51.0.0/16", "10.*": "write 10.0.0.0/8", "198.51.100.": "write 198.51.100.0/24",
	"198.51.100/24": "write 198.51.100.0/24", "198.51.100.0/255.255.254.0": "write 198.51.100.0/23",
	"2001:db8:*": "write 2001:db8::/32", "2001:db8/32": "write 2001:db8::/32",
	"198.51.100.0 - 198.51.100.255": "is 198.51.100.0/24", "198.51.100.1-20": "is 198.51.100.0/27", "10.0.0.1,10.0.0.2": "at a time",
	"203.000.113.009": "write 203.0.113.9", "203.0.113.256": "an address or network like", "2001:db8::1::2": "an address or network like",
}

func TestParseAddress(t *testing.T) {
	for typed, want := range spellings {
		if n, err := parseAddress(typed); err != nil || n.IsValid() != (want != "") || (n.IsValid() && formatNetwork(n) != want) {
			t.Errorf("%q: %v, %v; want %q", typed, n, err, want)
		}
	}
	for typed, want := range misspellings {
		if _, err := parseAddress(typed); !errors.Is(err, ErrAddress) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", typed, err, want)
		}
	}
}

func FuzzTypedKey(f *testing.F) {
	for typed := range misspellings {
		f.Add(typed, "ip=* path=*")
	}
	f.Add("ip(8)=10.0.0.1 path=/", "ip=* path=*")
	f.Add("shop,remote_address=::1,1h", "shop,remote_address=*")
	f.Fuzz(func(t *testing.T, typed, form string) {
		isBareAddress(typed)
		keyForms{parseKeyForm(form)}.extractAddress(typed)
		if n, err := parseAddress(typed); n.IsValid() && (err != nil || parseNetwork(formatNetwork(n)) != n) {
			t.Errorf("%q is %v, %v", typed, n, err)
		}
	})
}
