package envoy

import (
	"slices"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"github.com/stint-dev/stint/engine/policy"
)

const blockRules = `
domain: shop
descriptors:
- {key: user, policy: api, force: true}
- {key: login, policy: login}
- {key: missing, policy: missing}
- {key: trial, policy: api, shadow_mode: true}
- {key: soft, policy: soft}
- {key: staff, policy: login, replaces: [{name: api}]}
- {key: remote_address, policy: api}
- {key: file, value: "/a/*", share_threshold: true, policy: api}
- {key: hourly, rate_limit: {unit: hour, requests_per_unit: 2}}
- {key: daily, rate_limit: {unit: day, requests_per_unit: 2}}
- {key: free, rate_limit: {unlimited: true}}
`

func newBlockService(t *testing.T) *service {
	return newService(t, blockRules, "api calendar-window 2 month", "login fixed-window 1 1h BAN 1 1m 1h", "soft fixed-window 1 1h SHADOW")
}

// withLimit gives the first descriptor a limit of 10 per unit.
func withLimit(unit typev3.RateLimitUnit, all []*common.RateLimitDescriptor) []*common.RateLimitDescriptor {
	all[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 10, Unit: unit}
	return all
}

func tenADay(text string) []*common.RateLimitDescriptor {
	return withLimit(typev3.RateLimitUnit_DAY, descriptors(text))
}

// wantRemaining sends a request that must pass, and checks what is left of each limit.
func (s *service) wantRemaining(t *testing.T, request []*common.RateLimitDescriptor, want ...uint32) {
	t.Helper()
	resp, codes := s.ask(t, "shop", request...)
	var got []uint32
	for _, status := range resp.Statuses {
		got = append(got, status.LimitRemaining)
	}
	if resp.OverallCode != codeNamed["ok"] || !slices.Equal(got, want) {
		t.Errorf("%s with %v left, want %v", codes, got, want)
	}
}

func TestASentLimitLeavesBlocksInForce(t *testing.T) {
	for descriptor, target := range map[string]string{
		"user=a":                     "api shop,user=a",
		"remote_address=192.0.2.7":   "api 192.0.2.0/24",
		"remote_address=2001:db8::1": "api shop,remote_address=2001:db8::/64",
		"file=/a/b":                  "api shop,file=/a/*",
		"hourly=a":                   "@shop shop,hourly=a",
		"daily=a":                    "@shop shop,daily=a",
		"free=a":                     "@shop shop,free=a",
		"unlisted=a":                 "@shop shop,unlisted=a",
	} {
		t.Run(descriptor, func(t *testing.T) {
			s := newBlockService(t)
			request := tenADay(descriptor + " daily=other")
			s.runCommand(t, "OVERRIDE SET "+target+" BLOCK FOR 5m")
			resp, got := s.ask(t, "shop", request...)
			if got != "over ok" || resp.Statuses[0].LimitRemaining != 0 || !strings.Contains(headers(resp), "retry-after: 300\n") {
				t.Errorf("%s: %v", got, resp)
			}
			s.runCommand(t, "OVERRIDE DEL "+target+" BLOCK")
			s.wantRemaining(t, request, 9, 1) // the denied request has charged nothing
		})
	}
}

func TestASentLimitLeavesBansInForce(t *testing.T) {
	s := newBlockService(t)
	for range 2 {
		s.ask(t, "shop", descriptors("login=a")...)
	}
	if _, got := s.ask(t, "shop", tenADay("login=a")...); got != "over" {
		t.Error(got)
	}
}

func TestASentLimitIsChargedTheHitsOfABlockedCaller(t *testing.T) {
	s := newBlockService(t)
	s.runCommand(t, "OVERRIDE SET api shop,user=a BLOCK")
	for _, hits := range []uint64{0, 4} {
		if _, got := s.ask(t, "shop", withLimit(typev3.RateLimitUnit_DAY, withHits("user=a", hits))...); got != "over" {
			t.Errorf("%d hits: %s", hits, got)
		}
	}
	s.runCommand(t, "OVERRIDE DEL api shop,user=a BLOCK")
	s.wantRemaining(t, tenADay("user=a"), 5)
	s.wantRemaining(t, descriptors("user=a"), 1)
}

func TestASentLimitIgnoresRulesThatDenyNobody(t *testing.T) {
	s := newBlockService(t)
	for _, target := range []string{"api shop,trial=a", "soft shop,soft=a", "api shop,user=a"} {
		s.runCommand(t, "OVERRIDE SET "+target+" BLOCK")
	}
	s.wantRemaining(t, tenADay("trial=a"), 9)
	s.wantRemaining(t, tenADay("soft=a"), 9)
	s.wantRemaining(t, tenADay("missing=a"), 9)
	s.wantRemaining(t, tenADay("user=a staff=a"), 9, 0)
}

func TestASentLimitIgnoresTheDebtOfItsRule(t *testing.T) {
	s := newBlockService(t)
	s.ask(t, "shop", withHits("user=a", 50)...)
	forced := withLimit(typev3.RateLimitUnit_DAY, withHits("user=b", 3))
	s.wantRemaining(t, append(forced, tenADay("user=a daily=a")...), 7, 9, 1)

	hourly := withLimit(typev3.RateLimitUnit_HOUR, descriptors("hourly=a")) // shares the counter of the rule, which allows 2
	for i := range uint32(4) {
		s.wantRemaining(t, append(tenADay("hourly=a"), hourly...), 9-i, 9-i)
	}
	s.wantRemaining(t, tenADay("hourly=a"), 5)
	s.wantRemaining(t, hourly, 5)
}

func TestASentLimitLeavesBlocksInForceInAnOutage(t *testing.T) {
	for _, mode := range []policy.FailMode{policy.FailOpen, policy.FailLocal, policy.FailError} {
		s := newBlockService(t)
		s.runCommand(t, "OVERRIDE SET api shop,user=a BLOCK")
		s.Asker.Store = undecidedStore{}
		s.Asker.Mode = mode
		s.Asker.Nodes = func() int { return 1 }
		s.Asker.Clock = func() int64 { return s.now }
		if _, got := s.ask(t, "shop", tenADay("user=a")...); got != "over" {
			t.Errorf("%v: %s", mode, got)
		}
		if mode == policy.FailLocal {
			s.wantRemaining(t, tenADay("user=b"), 9)
		}
	}
}
