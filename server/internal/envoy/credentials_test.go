package envoy

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

const credentialRules = `domain: shop
descriptors:
- key: api_key
  rate_limit: &hourly {unit: hour, requests_per_unit: 1}
  descriptors: [{key: path, policy: api}]
- {key: api_key, value: vip, rate_limit: *hourly}
- {key: api_key, value: "free-*", policy: api}
- {key: api_key, value: "team-*", share_threshold: true, policy: api}
- {key: authorization, rate_limit: *hourly}
- {key: user, rate_limit: *hourly, descriptors: [{key: accessToken, rate_limit: *hourly}]}
- {key: tenant, secret: true, policy: api}
- {key: tenant, value: acme, policy: api}
- {key: "x-*", policy: api}
- {key: session_7, policy: api}
`

// expandHashes replaces each "#{value}" in a key with the hash of the value.
func expandHashes(key string) string {
	return regexp.MustCompile(`#\{.*?\}`).ReplaceAllStringFunc(key, func(found string) string {
		return fmt.Sprintf("(sha256)=%x", sha256.Sum256([]byte(found[2:len(found)-1])))
	})
}

func TestCredentialsAreCountedByTheirHash(t *testing.T) {
	fresh := must(rules.Parse(revision.EnvoyRules, []revision.File{{Name: "shop.yaml", Text: []byte(credentialRules)}}))
	stored := fresh.WithHashed(nil) // as release 0.9 stored the rules
	long := strings.Repeat("k", 300)
	for _, c := range []struct {
		entries       string
		sent          time.Duration // the window of a limit that Envoy sends
		hashed, plain string
	}{
		{"api_key=k", 0, "@shop:shop,api_key#{k}", "@shop:shop,api_key=k"},
		{"api_key=", 0, "@shop:shop,api_key#{}", "@shop:shop,api_key="},
		{"api_key=vip", 0, "@shop:shop,api_key#{vip}", "@shop:shop,api_key=vip"},
		{"api_key=k,path=/a", 0, "api:shop,api_key#{k},path=/a", "api:shop,api_key=k,path=/a"},
		{"api_key=free-1", 0, "api:shop,api_key#{free-1}", "api:shop,api_key=free-1"},
		{"api_key=team-1", 0, "api:shop,api_key=team-*", "api:shop,api_key=team-*"},
		{"api_key=" + long, 0, "@shop:shop,api_key#{" + long + "}", fmt.Sprintf("@shop:shop,api_key=%s#%x", long[:243], sha256.Sum256([]byte("shop,api_key="+long)))},
		{"authorization=bearer  t", 0, "@shop:shop,authorization#{Bearer t}", "@shop:shop,authorization=Bearer t"},
		{"user=7,accessToken=t", 0, "@shop:shop,user=7,accessToken#{t}", "@shop:shop,user=7,accessToken=t"},
		{"tenant=t", 0, "api:shop,tenant#{t}", "api:shop,tenant#{t}"},
		{"tenant=acme", 0, "api:shop,tenant#{acme}", "api:shop,tenant#{acme}"},
		{"x-token=t", 0, "api:shop,x-token#{t}", "api:shop,x-token=t"},
		{"x-user=7", 0, "api:shop,x-user=7", "api:shop,x-user=7"},
		{"session=7", 0, "api:shop,session#{7}", "api:shop,session=7"},

		{"api_key=k", time.Hour, "@shop:shop,api_key#{k}", "@shop:shop,api_key=k"},
		{"api_key=k", time.Minute, "@shop:shop,api_key#{k},1m", "@shop:shop,api_key=k,1m"},
		{"api_key=team-1", time.Hour, "@shop:shop,api_key#{team-1},1h", "@shop:shop,api_key=team-1,1h"},
		{"page=1,password=p", time.Hour, "@shop:shop,page=1,password#{p},1h", "@shop:shop,page=1,password=p,1h"},
		{"tenant=t,page=1", time.Hour, "@shop:shop,tenant#{t},page=1,1h", "@shop:shop,tenant#{t},page=1,1h"},
	} {
		for parsed, want := range map[*rules.Parsed]string{fresh: c.hashed, stored: c.plain} {
			var entries []rules.EnvoyEntry
			for entry := range strings.SplitSeq(c.entries, ",") {
				key, value, _ := strings.Cut(entry, "=")
				entries = append(entries, rules.EnvoyEntry{Key: []byte(key), Value: []byte(value)})
			}
			var got []byte
			if c.sent > 0 {
				got = must(SentCounter(parsed.Envoy, []byte("shop"), entries, c.sent))
			} else {
				got = must(Matches(parsed.Envoy, []byte("shop"), [][]rules.EnvoyEntry{entries}))[0].Limit.Stored()
			}
			if string(got) != expandHashes(want) {
				t.Errorf("%s with a sent window of %v has the key %s, want %s", c.entries, c.sent, got, want)
			}
		}
	}
}

// The block check of a limit that Envoy sends must use the hashed key too.
func TestSentLimitsCheckTheHashedKeyForBlocks(t *testing.T) {
	all := must(rules.ParseEnvoy([]string{"@shop:shop,*", "api:shop,api_key"}, []byte(credentialRules)))
	for key, want := range map[string]string{"api_key": "api:shop,api_key#{free-1}", "password": "@shop:shop,password#{free-1}"} {
		sent := descriptor{entries: []rules.EnvoyEntry{{Key: []byte(key), Value: []byte("free-1")}}, override: &limitOverride{requests: 1, unit: 1}}
		r := request{domain: []byte("shop"), descriptors: []descriptor{sent}}
		if err := r.matchRules(all); err != nil {
			t.Fatal(err)
		}
		r.buildLimits(nil)
		if checks, _ := r.buildBlockChecks(nil); len(checks) != 1 || string(checks[0].Stored()) != expandHashes(want) {
			t.Errorf("%s: got %+v, want a check of %s", key, checks, want)
		}
	}
}

func TestHashedCredentialNeedsNoLegacyKeyAndNoAllocation(t *testing.T) {
	s := newService(t, credentialRules, "api sliding-log 1 1h")
	for _, c := range [][2]string{{"bearer  t", "ok"}, {"Bearer t", "over"}} {
		sent := descriptors("authorization=")
		sent[0].Entries[0].Value = c[0]
		if _, got := s.ask(t, "shop", sent...); got != c[1] {
			t.Errorf("%q is %s, want %s", c[0], got, c[1])
		}
	}
	allocations := func(key string) float64 {
		r := request{domain: []byte("shop"), descriptors: []descriptor{{entries: []rules.EnvoyEntry{{Key: []byte(key), Value: []byte("k")}}}}}
		return testing.AllocsPerRun(10, func() {
			r.limits, r.keyBuf = r.limits[:0], r.keyBuf[:0]
			_ = s.matchRules(&r)
			r.buildLimits(s.Asker)
		})
	}
	if hashed, plain := allocations("api_key"), allocations("user"); hashed > plain {
		t.Errorf("%v allocations for a hashed entry, %v for a plain one", hashed, plain)
	}
}
