//go:build !race

package operate

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// The options that the property combines. Each was once tested only alone.
const (
	withJitter = iota
	withScale
	withBan
	withTiers
	withOverrides
	withMaxWait
	optionCount
)

// algorithmPaces has the rates, periods or TTLs that the property draws for each algorithm. A bucket's rates ascend.
var algorithmPaces = []struct {
	name  string
	paces []string
}{
	{"token-bucket", []string{"10/d", "7/h", "100/m", "4/s", "20/s"}},
	{"leaky-bucket", []string{"10/d", "7/h", "100/m", "4/s", "20/s"}},
	{"fixed-window", []string{"1s", "1m", "1h", "7d"}},
	{"sliding-window", []string{"1s", "1m", "1h", "7d"}},
	{"sliding-log", []string{"1s", "1m", "1h", "7d"}},
	{"concurrency", []string{"1s", "30s", "1h"}},
	{"calendar-window", []string{"day", "week", "month"}},
}

// optionCombinations is the number of consecutive seeds that try every algorithm with every pair of options.
var optionCombinations = len(algorithmPaces) * optionCount * (optionCount - 1) / 2

// TestOptionsKeepTimesTrue sends a seeded history of requests, edits and overrides for one key, and checks that:
//
//   - a caller who waits as told is allowed, unless an override ends during the wait, or a banned bucket's limit has
//     changed;
//   - requests that keep a leaky bucket's delays leave in order, and never above its rate, also if others cancel;
//   - the key is denied until the date that Look gives, and allowed from then on;
//   - JITTER changes nothing but the waits of denials and the resets, by its percentage and an hour at most.
func TestOptionsKeepTimesTrue(t *testing.T) { checkOptionSeeds(t, optionCombinations) }

func checkOptionSeeds(t *testing.T, seeds int) {
	var total optionCoverage
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newOptionHistory(t, seed, &total)
			for range 12 {
				h.runStep()
			}
		})
	}
	if min(total.waits, total.delays, total.dates, total.cancellations) < seeds/2 && !t.Failed() {
		t.Errorf("%d seeds checked too little: %+v", seeds, total)
	}
}

// optionCoverage counts the checks of each kind, so that the property cannot pass by never making one.
type optionCoverage struct{ waits, delays, dates, cancellations int }

// optionHistory is one seed's run. Two servers get the same commands at the same times.
type optionHistory struct {
	t        *testing.T
	random   *rand.Rand
	coverage *optionCoverage
	log      []string

	jittered *node // has the policy as drawn
	exact    *node // has the policy without JITTER, and decides how time passes, so that a seed repeats

	options     [optionCount]bool
	algorithm   string
	paces       []string
	pace        int   // the policy's own rate, period or TTL, as an index of paces
	capacity    int64 // the policy's own capacity or limit
	jitter      int64 // in percent
	scale       int64 // in percent
	fixedArgs   string
	horizonMs   int64 // about how long a spent key takes to refill
	tier        string
	nowMs       int64
	overrideEnd []int64 // when the key's temporary overrides end, in ms

	schedule           []departure // the allowed requests since the key's limit last changed
	rate, ratePeriodMs int64       // the rate that schedule must keep
	awaitsConversion   bool        // the bucket's limit has changed, and no request has reached its counter since
}

// departure is a request that a leaky bucket has allowed.
type departure struct {
	atMs, cost int64
	id         string
}

// checkReply is the reply of LIMIT.
type checkReply struct {
	allowed, limit, remaining, waitMs, resetMs int64
	reason                                     string
}

func newOptionHistory(t *testing.T, seed int, coverage *optionCoverage) *optionHistory {
	algorithm := algorithmPaces[seed%len(algorithmPaces)]
	h := &optionHistory{
		t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), coverage: coverage,
		jittered: newNode(t), exact: newNode(t),
		algorithm: algorithm.name, paces: algorithm.paces, scale: 100,
	}
	h.drawOptions(seed / len(algorithmPaces))
	h.drawPolicy()
	h.setPolicy()
	return h
}

// drawOptions turns on the nth pair of options, and each other option in one run of eight.
func (h *optionHistory) drawOptions(n int) {
	var pairs [][2]int
	for a := range optionCount {
		h.options[a] = h.random.IntN(8) == 0
		for b := range a {
			pairs = append(pairs, [2]int{a, b})
		}
	}
	for _, option := range pairs[n%len(pairs)] {
		h.options[option] = true
	}
}

func (h *optionHistory) drawPolicy() {
	h.capacity = 2 + h.random.Int64N(19)
	h.pace = h.random.IntN(len(h.paces))
	switch pace := h.paces[h.pace]; {
	case h.isBucket():
		rate, _ := limit.ParseRate([]byte(pace))
		h.horizonMs = h.capacity * rate.Period / rate.Count / int64(time.Millisecond)
	case h.algorithm == "calendar-window":
		h.horizonMs = map[string]int64{"day": 24, "week": 7 * 24, "month": 31 * 24}[pace] * hourMs
	default:
		h.horizonMs = parsePeriodMs(pace)
	}
	if h.options[withJitter] {
		h.jitter = 1 + h.random.Int64N(100)
	}
	if h.options[withScale] {
		h.scale = 10 + h.random.Int64N(90)
	}
	if h.options[withBan] {
		h.fixedArgs += fmt.Sprintf(" BAN %d %dms %dms", 1+h.random.IntN(4), h.drawDuration(), h.drawDuration())
	}
	if h.options[withTiers] {
		h.fixedArgs += fmt.Sprintf(" TIER free TIER pro %d", h.capacity+1+h.random.Int64N(20))
		if h.isBucket() {
			h.fixedArgs += " " + h.paces[h.pace+h.random.IntN(len(h.paces)-h.pace)]
		}
		h.tier = "@free"
	}
}

func (h *optionHistory) isBucket() bool { return strings.HasSuffix(h.algorithm, "-bucket") }

// drawDuration returns 1 ms to twice the horizon. Half of the results are below a fifth of the horizon.
func (h *optionHistory) drawDuration() int64 {
	return 1 + h.random.Int64N(2*h.horizonMs/[]int64{1, 10}[h.random.IntN(2)])
}

func (h *optionHistory) failf(format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(h.log, "\n"))
}

func (h *optionHistory) record(format string, args ...any) {
	h.log = append(h.log, fmt.Sprintf("%12d ms: ", h.nowMs)+fmt.Sprintf(format, args...))
}

func (h *optionHistory) setPolicy() {
	line := fmt.Sprintf("POLICY SET p %s %d %s SCALE %d%s", h.algorithm, h.capacity, h.paces[h.pace], h.scale, h.fixedArgs)
	h.record("%s JITTER %d", line, h.jitter)
	h.exact.do(line)
	h.jittered.do(line, "JITTER", fmt.Sprint(h.jitter))
	h.noteLimitChange()
}

func (h *optionHistory) setOverride() {
	own := fmt.Sprint(1+h.random.Int64N(2*h.capacity), " ", h.paces[h.pace])
	if h.isBucket() {
		own = fmt.Sprint(1+h.random.Int64N(2*h.capacity), " ", h.paces[h.random.IntN(len(h.paces))])
	}
	values := []string{own, own, "BLOCK", "OPEN", "x3", "+5"}
	if strings.Contains(fmt.Sprint(h.exact.do("INSPECT p:k")), "OPEN") {
		values = values[:4] // an exempt key has no limit to raise
	}
	line := "OVERRIDE SET p k " + values[h.random.IntN(len(values))]
	switch h.random.IntN(6) {
	case 0:
		line = "OVERRIDE DEL p k"
	case 1: // a standing override
	default:
		lengthMs := h.drawDuration()
		line += fmt.Sprintf(" FOR %dms", lengthMs)
		h.overrideEnd = append(h.overrideEnd, h.nowMs+lengthMs)
	}
	h.record("%s", line)
	h.exact.do(line)
	h.jittered.do(line)
	h.noteLimitChange()
}

func (h *optionHistory) noteLimitChange() {
	h.schedule = nil
	h.awaitsConversion = h.isBucket()
}

// advance moves both clocks, and reports whether an override may have ended.
func (h *optionHistory) advance(ms int64) (overrideEnded bool) {
	h.nowMs += ms
	h.exact.at(h.nowMs)
	h.jittered.at(h.nowMs)
	before := len(h.overrideEnd)
	h.overrideEnd = slices.DeleteFunc(h.overrideEnd, func(end int64) bool { return end <= h.nowMs })
	if len(h.overrideEnd) < before {
		h.noteLimitChange()
	}
	return len(h.overrideEnd) < before
}

func (h *optionHistory) runStep() {
	h.advance(h.random.Int64N(1 + h.horizonMs/[]int64{1, 10, 1000}[h.random.IntN(3)]))
	if h.options[withOverrides] && h.random.IntN(2) == 0 {
		h.setOverride()
	}
	if h.options[withTiers] && h.random.IntN(3) == 0 {
		h.tier = []string{"@free", "@pro"}[h.random.IntN(2)]
		h.noteLimitChange()
	}
	if h.options[withScale] && h.random.IntN(4) == 0 {
		h.scale = min(10+h.random.Int64N(120), 100)
		h.setPolicy()
	}
	maxWaitMs := int64(-1)
	if h.options[withMaxWait] {
		maxWaitMs = h.drawDuration() - 1
	}
	cost, reply := h.sendUntilDenied(maxWaitMs)
	switch h.random.IntN(5) { // now and then neither, so that the next step finds the key still denied
	case 0, 1:
		h.checkDate()
	case 2, 3:
		h.checkWait(cost, maxWaitMs, reply)
	}
}

// sendUntilDenied sends a burst that usually spends the key, and now and then ignores denials so as to get banned. It
// returns the last request's cost and reply.
func (h *optionHistory) sendUntilDenied(maxWaitMs int64) (cost int64, reply checkReply) {
	denials := 1 + h.random.IntN(3)
	for sent := 0; sent < 16 && denials > 0; sent++ {
		for len(h.schedule) > 0 && h.random.IntN(4) == 0 {
			h.cancelRequest()
		}
		cost = 1 + h.random.Int64N(1+max(reply.remaining, 0)/2)
		reply = h.sendRequest(cost, maxWaitMs)
		if reply.allowed == 0 {
			denials--
		}
	}
	return cost, reply
}

// cancelRequest settles one of the last three requests of the schedule at 0.
func (h *optionHistory) cancelRequest() {
	i := max(len(h.schedule)-1-h.random.IntN(3), 0)
	line := "SETTLE p:k " + h.schedule[i].id + " 0"
	h.record("%s", line)
	h.coverage.cancellations += int(replyInt(h.exact.do(line)))
	h.jittered.do(line)
	h.schedule = slices.Delete(h.schedule, i, i+1)
}

// sendRequest charges cost, and checks the delay of an allowed request. A negative maxWaitMs leaves out MAXWAIT.
func (h *optionHistory) sendRequest(cost, maxWaitMs int64) checkReply {
	line := fmt.Sprintf("LIMIT p%s k %d", h.tier, cost)
	if maxWaitMs >= 0 {
		line += fmt.Sprintf(" MAXWAIT %dms", maxWaitMs)
	}
	id := fmt.Sprint("request-", len(h.log))
	if h.algorithm == "concurrency" || h.algorithm == "leaky-bucket" {
		line += " ID " + id
	}
	reply := h.sendCheck(line)
	if slices.Contains([]string{"ok", "quota", "reduced"}, reply.reason) {
		h.awaitsConversion = false
	}
	switch {
	case reply.allowed == 0:
	case maxWaitMs >= 0 && reply.waitMs > maxWaitMs:
		h.failf("the delay exceeds MAXWAIT")
	case h.algorithm == "leaky-bucket" && reply.reason == "ok":
		h.checkSchedule(departure{h.nowMs + reply.waitMs, cost, id})
	case reply.waitMs != 0:
		h.failf("only a leaky bucket may delay a request")
	}
	return reply
}

// sendCheck sends a check to both servers, compares their replies, and returns the reply without jitter.
func (h *optionHistory) sendCheck(line string) checkReply {
	exact, jittered := parseCheckReply(h.exact, line), parseCheckReply(h.jittered, line)
	h.record("%s → %+v", line, exact)
	want := exact
	if added := jittered.waitMs - exact.waitMs; exact.allowed == 0 && added >= 0 && added <= h.maxJitter(exact.waitMs) {
		want.waitMs = jittered.waitMs
	}
	if added := jittered.resetMs - exact.resetMs; added >= 0 && added <= h.maxJitter(exact.resetMs) {
		want.resetMs = jittered.resetMs
	}
	if jittered != want {
		h.failf("with JITTER %d the reply is %+v", h.jitter, jittered)
	}
	return exact
}

func parseCheckReply(n *node, line string) checkReply {
	r := n.do(line)
	number := func(i int) int64 { return replyInt(itemAt(r, i)) }
	return checkReply{number(0), number(1), number(2), number(3), number(4), itemAt(r, 5).Text}
}

func (h *optionHistory) maxJitter(ms int64) int64 { return min(max(ms, 0)*h.jitter/100, hourMs) }

// checkWait repeats a denied request after any wait that jitter could have given.
func (h *optionHistory) checkWait(cost, maxWaitMs int64, reply checkReply) {
	for reply.allowed == 0 && reply.waitMs >= 0 {
		addedMs := h.random.Int64N(1+h.maxJitter(reply.waitMs)) * h.random.Int64N(2)
		changedDuringBan := reply.reason == "banned" && h.awaitsConversion
		overrideEnded := h.advance(reply.waitMs + addedMs)
		reply = h.sendRequest(cost, maxWaitMs)
		if reply.allowed == 0 && !overrideEnded && !changedDuringBan {
			h.failf("a caller who waited as told is denied")
		}
		h.coverage.waits++
	}
}

// checkSchedule checks that every run of departures that ends with next keeps the rate that Look reports. A delay is
// rounded up, so two departures may be less than 1 ms too close.
func (h *optionHistory) checkSchedule(next departure) {
	if len(h.schedule) == 0 {
		k := h.exact.look("p" + h.tier + ":k")
		h.rate, h.ratePeriodMs = k.Rate, k.PeriodMs
	}
	units := int64(0)
	for _, earlier := range slices.Backward(h.schedule) {
		units += earlier.cost
		if units*h.ratePeriodMs >= (next.atMs-earlier.atMs+1)*h.rate {
			h.failf("%d units leave from %d to %d ms, at a rate of %d in %d ms", units, earlier.atMs, next.atMs, h.rate, h.ratePeriodMs)
		}
		h.coverage.delays++
	}
	h.schedule = append(h.schedule, next)
}

// checkDate compares the report on the key with the checks before, at and after its date.
func (h *optionHistory) checkDate() {
	k, jittered := h.exact.look("p"+h.tier+":k"), h.jittered.look("p"+h.tier+":k")
	h.record("Look → allowed %v, until %d, at least %v, tier %q: %s", k.Allowed, max(k.UntilMs-start, 0), k.AtLeast, k.Tier, k.Why)
	if k.UntilMs != jittered.UntilMs || !slices.Equal(k.Forecast, jittered.Forecast) {
		h.failf("with JITTER the date is %d, and the forecast %v instead of %v", jittered.UntilMs-start, jittered.Forecast, k.Forecast)
	}
	// The report is for the tier of the last check that reached the counter, unless an override hides the tier.
	hidesTier := slices.ContainsFunc(k.Layers, func(l Layer) bool { return strings.Contains(l.Override, " ") })
	if tier := "@" + cmp.Or(k.Tier, "free"); h.options[withTiers] && !hidesTier && tier != h.tier {
		h.tier = tier
		h.noteLimitChange()
	}
	isAllowed := func() bool { return h.sendCheck("LIMIT p"+h.tier+" k 1 PEEK").allowed == 1 }
	if isAllowed() != k.Allowed {
		h.failf("the report and the check disagree")
	}
	if k.Allowed {
		return
	}
	h.coverage.dates++
	lastDeniedMs := k.UntilMs - start - 1
	if k.UntilMs == 0 {
		lastDeniedMs = h.nowMs + 3*h.horizonMs
	}
	for range 2 {
		h.advance(h.random.Int64N(lastDeniedMs - h.nowMs + 1))
		if isAllowed() {
			h.failf("the key is allowed long before its date")
		}
	}
	h.advance(lastDeniedMs - h.nowMs)
	if isAllowed() {
		h.failf("the key is allowed just before its date")
	}
	if k.UntilMs == 0 || k.AtLeast {
		return
	}
	h.advance(1)
	if !isAllowed() {
		h.failf("the key is denied at its date")
	}
	overrideEnded := h.advance(h.drawDuration() / 10)
	if !overrideEnded && !isAllowed() {
		h.failf("the key is denied again after its date")
	}
}
