package embedded

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// hotFrontEnds returns a function for each front end that sends one request for a hot key, and reports whether it
// passes. The gateway's callers have many addresses.
func hotFrontEnds(t *testing.T, s *Server) map[string]func() bool {
	w, envoy, n := loginAs(t, s, ""), viaEnvoy(t, s), 0
	http := func(path, key string) func() bool {
		return func() bool {
			n++
			reply := viaHTTP(s, path, key, fmt.Sprintf("10.%d.%d.%d", n>>16&255, n>>8&255, n&255))
			if strings.HasPrefix(reply, "200 ") && path != "/json" && !strings.Contains(reply, ";w=10") {
				t.Errorf("%s lacks the policy: %s", path, reply)
			}
			return strings.HasPrefix(reply, "200 ")
		}
	}
	return map[string]func() bool{
		"hot:limit":              func() bool { return strings.HasPrefix(w.send("LIMIT hot limit"), "[1 ") },
		"hot:all":                func() bool { return strings.HasPrefix(w.send("LIMITALL hot all 1 hot both 1"), "[1 ") },
		"hot:http":               http("/limit/hot/http", ""),
		"hot:header:X-Key=k":     http("/check/hot", "k"),
		"@inline:header:X-Key=k": http("/check/inline", "k"),
		"hot:shop,hot=json":      http("/json", `POST {"domain": "shop", "descriptors": [{"entries": [{"key": "hot", "value": "json"}]}]}`),
		"hot:shop,hot=grpc":      func() bool { return strings.HasPrefix(envoy("hot", "grpc"), "OK ") },
	}
}

// passing sends 20 requests, and returns how many pass.
func passing(request func() bool) (n int64) {
	for range 20 {
		if request() {
			n++
		}
	}
	return n
}

func TestSidecarDecidesHotKeysItselfUntilTheyAreBlocked(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		up := startUpstream(t, sim, withRules(t, Config{}))
		wantReplies(t, up, "POLICY SET hot 1000000 1000000/10s BORROW 100ms", "OK")
		sidecar := readySidecar(t, sim, Config{}, addrOf(up))
		frontEnds := hotFrontEnds(t, sidecar)
		for stored, request := range frontEnds {
			testnet.Eventually(t, stored+" is decided in the sidecar", func() bool {
				before := infoOf(sidecar)
				n := passing(request)
				after := infoOf(sidecar)
				return n == 20 && after["sidecar_forwarded"] == before["sidecar_forwarded"] && after.Number("sidecar_local_allowed") == before.Number("sidecar_local_allowed")+n
			})
			if n := pipelined(t, up, "EXISTS "+stored); n != "1" {
				t.Errorf("the upstream lacks %s: %s", stored, pipelined(t, up, "KEYS *"))
			}
		}
		wantReplies(t, up, "DBSIZE", fmt.Sprint(len(frontEnds)+1)) // loans and requests share their keys

		gateway := frontEnds["hot:header:X-Key=k"]
		testnet.Eventually(t, "the loan is in use", func() bool { return passing(gateway) == 20 && infoOf(sidecar).Number("sidecar_loan_tokens") > 0 })
		wantReplies(t, up, "OVERRIDE SET hot 10.0.0.0/8 BLOCK", "OK")
		testnet.Eventually(t, "the network is blocked", func() bool { return passing(gateway) == 0 })
		wantIn(t, viaHTTP(sidecar, "/check/hot", "k", "198.51.100.7")[:4], "200 ")
		for stored, request := range frontEnds {
			if key, ok := strings.CutPrefix(stored, "hot:"); ok {
				passing(request)
				wantReplies(t, up, "OVERRIDE SET hot "+key+" BLOCK", "OK")
				testnet.Eventually(t, stored+" is blocked", func() bool { return passing(request) == 0 })
			}
		}
	})
}
