//go:build (integration || packages) && unix && !race

package conformance

import (
	"net/http"
	"strings"
	"testing"
)

func TestEachRepeatedValueIsCharged(t *testing.T) { onTopologies(t, runRepeatedValues) }

func runRepeatedValues(t *testing.T, on topology) {
	f := files{
		policies: []string{"once: {fixed-window: {limit: 1, period: 1d}}"},
		rules: []string{
			"{name: session, key: 'cookie:sid', no-key: pass, policy: once}",
			"{name: address, key: 'header:X-Real-Ip', no-key: pass, policy: once}",
		},
		domains: map[string]string{"pairs": "{key: k, policy: once}"}, // addSidecar waits for it
	}
	on.deploy(t, f, "open", func(t *testing.T, d *deployment) {
		d.entry.Must("OVERRIDE", "SET", "once", "203.0.113.0/24", "BLOCK")
		for network, c := range map[string]*client{"192.0.2.": d.client, "198.51.100.": d.addSidecar().client} {
			expect := func(want int, header http.Header) {
				if got, _, body := c.roundTrip("/check/a", header, nil); got != want {
					t.Errorf("%v: %d %s, want %d", header, got, body, want)
				}
			}
			for header, prefix := range map[string]string{"Cookie": "sid=" + network, "X-Real-Ip": network} {
				for _, step := range []struct {
					values string
					want   int
				}{
					{"1", 200}, {"2 3 4 1", 429}, {"1 5", 429}, {"2 3 4 5 6", 403}, {"2 3 4 5", 200},
					{"2", 429}, {"3", 429}, {"4", 429}, {"5", 429}, {"6", 200},
				} {
					var lines []string
					for value := range strings.FieldsSeq(step.values) {
						lines = append(lines, prefix+value)
					}
					expect(step.want, http.Header{header: lines})
				}
			}
			expect(429, http.Header{"X-Real-Ip": {"203.0.113.9, " + network + "7"}})
		}
	})
}
