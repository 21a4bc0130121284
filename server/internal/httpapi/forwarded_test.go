package httpapi

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
)

var ourProxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}

func TestForwarded(t *testing.T) {
	for lines, want := range map[string]string{ // ? marks an address that is not surely the caller's
		`for=192.0.2.60;proto=http;by=203.0.113.43`:       "192.0.2.60",
		`For="[2001:db8:cafe::17]:4711"; HOST="a.test:8"`: "2001:db8:cafe::17 a.test:8",
		`for="[2001:db8::1]"`:                             "2001:db8::1",
		`for=[2001:db8::1]:80`:                            "2001:db8::1",
		`for=2001:db8::1`:                                 "2001:db8::1",
		`for="[::ffff:192.0.2.1]:_a"`:                     "192.0.2.1",
		`for="192.0.2.1:_a1"`:                             "192.0.2.1",
		`for=192.0.2.1:80;;`:                              "192.0.2.1",
		`for="\1\92.0.2.1";x="\", for=1.1.1.1;\\"`:        "192.0.2.1",

		// Our proxies, and what the caller has written before them.
		`for=1.1.1.1;host=evil, for=192.0.2.1`:                "192.0.2.1",
		`for=192.0.2.1;host=outer,for=10.0.0.1;host=inner`:    "192.0.2.1 outer",
		"for=1.1.1.1\nfor=192.0.2.1\nfor=10.0.0.1;host=inner": "192.0.2.1 inner",
		`for=10.0.0.2, for=10.0.0.1`:                          "10.0.0.2",
		`for=1.1.1.1;x=", for=192.0.2.1`:                      "192.0.2.1",
		`for=1.1.1.1;x=", for="[2001:db8::1]";host="a"`:       "2001:db8::1 a",
		`for="\, for="192.0.2.1:80"`:                          "192.0.2.1",
		`for=1.1.1.1, for=unknown;host=a`:                     "? a",
		`for=1.1.1.1, for=_hidden, for=10.0.0.1`:              "10.0.0.1?",
		`for=1.1.1.1, proto=https`:                            "?",
		`for=1.1.1.1,, for=10.0.0.1`:                          "10.0.0.1?",
		`for=1.1.1.1,`:                                        "?",
		"for=1.1.1.1\n":                                       "?",
		`for=192.0.2.1;host=a;for=1.1.1.1`:                    "?",
		`for=192.0.2.1;host="a";host="b"`:                     "?",
		`for=1.1.1.1 for=192.0.2.1`:                           "?",
		`for=192.0.2.1"`:                                      "?",
		`for="192.0.2.1\"`:                                    "?",
		`192.0.2.1`:                                           "?",
	} {
		o, got := readForwarded(strings.Split(lines, "\n"), ourProxies), ""
		if o.client.IsValid() {
			got = o.client.String()
		}
		if !o.isCaller {
			got += "?"
		}
		got = strings.TrimSpace(got + " " + o.host)
		if got != want {
			t.Errorf("%s: %s, want %s", lines, got, want)
		}
	}
}

// FuzzForwarded: nothing that a caller sends, as Forwarded or as Host, changes what the proxies have appended.
func FuzzForwarded(f *testing.F) {
	for _, sent := range []string{"", `for=1.1.1.1`, `for="`, `x="\`, `for=10.0.0.9;host="a,b";`, `\\"=",`} {
		f.Add(sent, sent, uint8(len(sent)))
	}
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	f.Fuzz(func(t *testing.T, sent, host string, form uint8) {
		if o := readForwarded([]string{sent}, ourProxies); o.isCaller && !o.client.IsValid() {
			t.Errorf("%q: %+v", sent, o)
		}
		node, want := "192.0.2.1", origin{client: netip.MustParseAddr("192.0.2.1"), isCaller: true, host: host}
		if form&1 != 0 {
			node, want.client = `"[2001:db8::1]:443"`, netip.MustParseAddr("2001:db8::1")
		}
		ours := fmt.Sprintf(`for=%s;host="%s"`, node, quote(host))
		if form&2 != 0 {
			ours += ",for=10.0.0.1"
		}
		for _, lines := range [][]string{{sent + ", " + ours}, {sent, ours}} {
			if got := readForwarded(lines, ourProxies); got != want {
				t.Errorf("%q: %+v, want %+v", lines, got, want)
			}
		}
	})
}

func TestOnlyTheChosenHeaderCounts(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{policy: p, key: [ip, host]}]")
	both := []string{"Forwarded", "for=198.51.100.1;host=a", "X-Forwarded-For", "198.51.100.2", "X-Forwarded-Host", "b"}
	for _, c := range []struct {
		forwarded bool
		headers   []string
		want      string
	}{
		{true, both, "p:ip(12)=198.51.100.1 host=a"},
		{false, both, "p:ip(12)=198.51.100.2 host=b"},
		{true, both[2:], "p:ip(9)=192.0.2.1 host=example.com"},
		{false, both[:2], "p:ip(9)=192.0.2.1 host=example.com"},
	} {
		h.Forwarded = c.forwarded
		if got := h.outcome("/", c.headers...); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestWiringNamesTheHeader(t *testing.T) {
	for _, c := range []struct {
		forwarded           bool
		rule, headers, want string
	}{
		{true, "key: [ip, host]", "Forwarded for=192.0.2.1;host=a", ""},
		{true, "key: ip", "X-Forwarded-For 192.0.2.1", `header="Forwarded: for="`},
		{true, "key: ip", "Forwarded for=_hidden", `header="Forwarded: for="`},
		{true, "key: host", "Forwarded for=192.0.2.1 X-Forwarded-Host a", `header="Forwarded: host="`},
		{false, "key: header:A, except: {ip: 10.0.0.0/8}", "Forwarded for=192.0.2.1", "header=X-Forwarded-For"},
		{false, "key: query:a", "", "header=X-Forwarded-Uri"},
	} {
		var log strings.Builder
		h := withRules(t, newHandler(t, "p 5 1/s"), "rules: [{policy: p, "+c.rule+"}]")
		h.Forwarded, h.Log = c.forwarded, slog.New(slog.NewTextHandler(&log, nil))
		h.ask("GET /check", strings.Fields(c.headers)...)
		if got := log.String(); !strings.Contains(got, c.want) || strings.Count(got, "\n") != min(len(c.want), 1) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
