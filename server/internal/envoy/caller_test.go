package envoy

import "testing"

func TestOneCallerHasOneCounter(t *testing.T) {
	s := newService(t, `domain: shop
descriptors:
- {key: remote_address, policy: api}
- {key: remote_address, value: "2001:db8:1::9", policy: api}
`, "api sliding-log 1 1h")
	for _, c := range [][2]string{
		{"2001:db8:1::1", "ok"}, {"2001:db8:1::2", "over"}, {"2001:db8:2::1", "ok"},
		{"2001:db8:1::9", "ok"}, // the file gives it a limit of its own
		{"198.51.100.2", "ok"}, {"64:ff9b::198.51.100.2", "over"}, {"64:ff9b::203.0.113.3", "ok"},
	} {
		if _, got := s.ask(t, "shop", descriptors("remote_address="+c[0])...); got != c[1] {
			t.Errorf("%s is %s, want %s", c[0], got, c[1])
		}
	}
}
