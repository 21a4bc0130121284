package httpapi

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const proxyWarning = "add it to --trusted-proxies"

func TestAnUntrustedProxyIsLoggedButNotCounted(t *testing.T) {
	const byAddress, hidden = "key: ip", "203.0.113.9, 10.0.0.7"
	const exclusion = "key: path, except: {ip: 10.0.0.0/8}"
	for _, c := range []struct {
		rule, header, value, trusted string
		warns                        bool
	}{
		{byAddress, "X-Forwarded-For", hidden, "", true},
		{byAddress, "X-Forwarded-For", "203.0.113.9:4711, 192.168.0.1, 100.64.0.7", "", true},
		{byAddress, "X-Forwarded-For", "2001:db8::1, fd00::7", "", true},
		{byAddress, "X-Forwarded-For", hidden + ", 198.51.100.1", "198.51.100.0/24", true},
		{byAddress, "Forwarded", "for=203.0.113.9, for=10.0.0.7", "", true},
		{"key: [path, ip]", "X-Forwarded-For", hidden, "", true},
		{"key: 'header:X-Api-Key'", "X-Forwarded-For", hidden, "", true},
		{exclusion, "X-Forwarded-For", hidden, "", true},
		{exclusion, "Forwarded", "for=203.0.113.9, for=10.0.0.7", "", true},

		{byAddress, "X-Forwarded-For", hidden, "10.0.0.0/8", false},
		{byAddress, "X-Forwarded-For", "10.0.0.7", "", false},
		{byAddress, "X-Forwarded-For", "unknown, 10.0.0.7", "", false},
		{byAddress, "X-Forwarded-For", "192.168.0.1, 10.0.0.7", "", false},
		{byAddress, "X-Forwarded-For", "203.0.113.9, 198.51.100.1", "", false},
		{byAddress, "X-Forwarded-For", "10.0.0.7, 198.51.100.1", "198.51.100.0/24", false},
		{"key: path", "X-Forwarded-For", hidden, "", false},
		{"key: 'header:X-Api-Key', no-key: pass", "X-Forwarded-For", hidden, "", false},
		{"match: {path: /login}", "X-Forwarded-For", hidden, "", false},
		{exclusion, "X-Forwarded-For", "10.0.0.7", "", false},
		{exclusion, "X-Forwarded-For", hidden, "10.0.0.7/32", false},
		{exclusion, "X-Forwarded-For", "203.0.113.9, 192.168.0.1", "", false},
	} {
		h := withRules(t, newHandler(t, "api 9 9/h"), "rules: [{policy: api, "+c.rule+"}]")
		h.Forwarded = c.header == "Forwarded"
		if c.trusted != "" {
			h.Proxies = []netip.Prefix{netip.MustParsePrefix(c.trusted)}
		}
		var log strings.Builder
		h.Log = slog.New(slog.NewTextHandler(&log, nil))
		h.ask("GET /check/a", c.header, c.value)
		if strings.Contains(log.String(), proxyWarning) != c.warns {
			t.Errorf("%+v logs %q", c, &log)
		}
		for cause, n := range h.Asker.Wiring.All() {
			if n > 0 {
				t.Errorf("%+v counts as %s", c, cause)
			}
		}
	}
}

func TestAnUntrustedProxyIsLoggedOnceAMinute(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{name: login, limit: sliding-log 5 1m}]")
	var log strings.Builder
	h.Log = slog.New(slog.NewTextHandler(&log, nil))
	synctest.Test(t, func(t *testing.T) {
		for range 150 {
			h.ask("GET /check/a", "X-Forwarded-For", "203.0.113.9, 10.0.0.7")
			time.Sleep(time.Second)
		}
	})
	if n := strings.Count(log.String(), proxyWarning+`" rule=login address=10.0.0.7`); n != 3 {
		t.Errorf("%d warnings in 150 s:\n%s", n, &log)
	}
}

func TestSecretsAndPrivateAddressesDoNotAllocate(t *testing.T) {
	h := withRules(t, newHandler(t), "rules: [{policy: api, key: [secret:X-Api-Key, ip]}]")
	r, c := checkOf("/", "X-Api-Key", "sk_1", "X-Forwarded-For", "203.0.113.9, 10.0.0.7"), new(checkScratch)
	n := testing.AllocsPerRun(100, func() {
		c.reset()
		h.collectLimits(c, r, "")
	})
	if n != 0 || len(c.limits) != 1 {
		t.Errorf("%v allocations for %d limits", n, len(c.limits))
	}
}
