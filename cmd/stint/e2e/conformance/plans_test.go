//go:build (integration || packages) && unix && !race

package conformance

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/server/health"
)

// planRow is what one customer does and sees. Each row runs for all planFrontEnds, at a node and at its sidecar. A step
// is "words: reply" for a check, or a command in which KEY is the customer's key.
type planRow struct {
	name           string
	steps          []string
	outage         []string // go on while nothing can be decided
	atNode, cached bool     // only a node knows what it needs; only a sidecar does
}

var planTable = []planRow{
	{name: "a tier has its own limit", steps: []string{
		"quota@pro: ok quota q=3 r=2 w=86400", "quota@pro: ok quota q=3 r=1 w=86400", "quota@pro: ok quota q=3 r=0 w=86400",
		"quota@pro: denied quota q=3 r=0 w=86400",
	}},
	{name: "a tier has its own rate", steps: []string{"api@pro: ok api q=30 r=29 w=3600"}},
	{name: "a change of plan keeps the count", steps: []string{
		"quota@free: ok quota q=1 r=0 w=86400", "quota: denied quota q=1 r=0 w=86400", "quota@pro: ok quota q=3 r=1 w=86400",
		"quota@free: denied quota q=1 r=0 w=86400",
	}},
	{name: "an unknown tier", steps: []string{"quota@gold: ok quota q=1 r=0 w=86400", "quota@gold: denied quota q=1 r=0 w=86400"}},
	{name: "a policy without tiers", steps: []string{"plain@pro: ok plain q=1 r=0 w=86400", "plain@pro: denied plain q=1 r=0 w=86400"}},
	{name: "two tiers are one counter under the lower limit", steps: []string{
		"quota@max quota@pro: ok quota q=3 r=1 w=86400", "quota@pro quota@max: denied quota q=3 r=1 w=86400",
		"quota@max: ok quota q=9 r=6 w=86400",
	}},
	{name: "of equal bursts the slower rate is lower", steps: []string{"api@fast api@pro: ok api q=30 r=28 w=3600"}},
	{name: "a grant and a raise apply at once", steps: []string{
		"quota@free: ok quota q=1 r=0 w=86400", "quota@free: denied quota q=1 r=0 w=86400",
		"GRANT quota KEY 1 ID order", "GRANT quota KEY 1 ID order", "quota@free: ok quota q=2 r=0 w=86400", "quota@free: denied quota q=2 r=0 w=86400",
		"OVERRIDE SET quota KEY x10 FOR 1h", "quota@free: ok quota q=11 r=8 w=86400",
	}},
	{name: "a reset forgets the count of all tiers and spares a block", steps: []string{
		"api@pro: ok api q=30 r=29 w=3600", "RESETLIMIT api@fast KEY", "api@pro: ok api q=30 r=29 w=3600",
		"OVERRIDE SET api KEY BLOCK", "RESETLIMIT api KEY", "api@pro: denied api q=30 r=0 w=3600 never",
	}},
	{name: "a raise of a bucket has its rate", atNode: true, steps: []string{"OVERRIDE SET api KEY x2 FOR 1h", "api@pro: ok api q=60 r=59 w=3600"}},
	{name: "a block holds under all tiers until it ends", steps: []string{
		"OVERRIDE SET quota KEY BLOCK", "quota@pro: denied quota q=3 r=0 w=86400 never", "quota: denied quota q=1 r=0 w=86400 never",
		"OVERRIDE DEL quota KEY BLOCK", "quota@pro: ok quota q=3 r=2 w=86400",
	}},
	{name: "a grant after a downgrade can be spent", steps: []string{
		"quota@pro: ok quota q=3 r=2 w=86400", "quota@pro: ok quota q=3 r=1 w=86400", "quota@free: denied quota q=1 r=0 w=86400",
		"GRANT quota KEY 1 ID order", "quota@free: ok quota q=2 r=0 w=86400", "quota@free: denied quota q=2 r=0 w=86400",
	}},
	{name: "kept units add to an allowance that renews", steps: []string{
		"GRANT quota KEY 1 ID order KEEP", "quota: ok quota q=2 r=1 w=86400", "quota: ok quota q=2 r=0 w=86400", "quota: denied quota q=2 r=0 w=86400",
	}},
	{name: "a prepaid balance", steps: []string{
		"prepaid: denied prepaid q=0 r=0 w=86400 never balance", "GRANT prepaid KEY 2 ID order KEEP",
		"prepaid: ok prepaid q=2 r=1 w=86400", "prepaid: ok prepaid q=2 r=0 w=86400", "prepaid: denied prepaid q=2 r=0 w=86400 never balance",
	}},
	{name: "a soft tier", steps: []string{
		"metered@pro: ok metered q=2 r=1 w=86400", "metered@pro: ok uncapped", "metered@pro: ok uncapped",
		"OVERRIDE SET metered KEY BLOCK", "metered@pro: denied metered q=2 r=0 w=86400 never",
	}},
	{name: "an unlimited tier", steps: []string{
		"metered@all: ok uncapped", "metered@all: ok uncapped",
		"OVERRIDE SET metered KEY 2 day", "metered@all: denied metered q=2 r=0 w=86400",
	}},
	{name: "a lifetime quota", steps: []string{
		"credit: denied credit q=0 r=0 never balance", "GRANT credit KEY 2 ID order",
		"credit: ok credit q=2 r=1 never", "credit: ok credit q=2 r=0 never", "credit: denied credit q=2 r=0 never balance",
	}},

	{name: "local shares the limit of the tier", outage: []string{
		"quota@max: ok quota q=3 r=2 w=86400", "quota@max: ok quota q=3 r=1 w=86400", "quota@max: ok quota q=3 r=0 w=86400",
		"quota@max: denied quota q=3 r=0 w=86400",
	}},
	{name: "local has one counter for all tiers", outage: []string{
		"quota@gold: ok quota q=1 r=0 w=86400", "quota@pro: denied quota q=1 r=0 w=86400", "quota@max: ok quota q=3 r=1 w=86400",
	}},
	{name: "local denies nothing under a soft tier", outage: []string{"metered@pro: ok uncapped", "metered@pro: ok uncapped"}},
	{name: "local denies nothing under an unlimited tier", outage: []string{"metered@all: ok uncapped", "metered@all: ok uncapped"}},
	{name: "a tier has the failure mode of its policy", outage: []string{"plain@pro: closed"}},
	{name: "local gives no balance away", steps: []string{"GRANT credit KEY 9 ID order"}, outage: []string{"credit: closed", "credit@trial: closed"}},
	{name: "a share of 0 is 0", steps: []string{"GRANT prepaid KEY 9 ID order KEEP"}, outage: []string{"prepaid: denied prepaid q=0 r=0 w=86400"}},
	{
		name:   "local shares no kept units",
		steps:  []string{"GRANT quota KEY 90 ID order KEEP"},
		outage: []string{"quota@pro: ok quota q=1 r=0 w=86400", "quota@pro: denied quota q=1 r=0 w=86400"},
	},
	{
		name:   "a block that was seen under one tier holds under all",
		steps:  []string{"OVERRIDE SET quota KEY BLOCK", "quota@pro: denied quota q=3 r=0 w=86400 never"},
		outage: []string{"quota@max: denied quota q=9 r=0 w=86400 never"},
	},
	{
		name: "the end of a block holds in an outage",
		steps: []string{
			"OVERRIDE SET quota KEY BLOCK", "quota@pro: denied quota q=3 r=0 w=86400 never",
			"OVERRIDE DEL quota KEY BLOCK", "quota@max: ok quota q=9 r=8 w=86400",
		},
		outage: []string{"quota@max: ok quota q=3 r=2 w=86400"}, cached: true,
	},
}

func planFiles() files {
	f := files{domains: map[string]string{}, policies: []string{
		"quota: {calendar-window: {limit: 1, period: day}, fail: local, tiers: {free: {}, pro: {limit: 3}, max: {limit: 9}}}",
		"api: {token-bucket: {capacity: 3, rate: 3/d}, tiers: {pro: {capacity: 30, rate: 30/h}, fast: {capacity: 30, rate: 30/m}}}",
		"hot: {token-bucket: {capacity: 1000, rate: 1000/s}, tiers: {pro: {capacity: 100000, rate: 100000/s}}}",
		"plain: {fixed-window: {limit: 1, period: 1d}, fail: closed}",
		"credit: {calendar-window: {limit: 0, period: lifetime}, fail: local, tiers: {trial: {limit: 30}}}",
		"metered: {calendar-window: {limit: 1, period: day}, history: 1, fail: local, tiers: {pro: {limit: 2, soft: true}, all: unlimited}}",
		"prepaid: {calendar-window: {limit: 0, period: day}, fail: local}",
	}}
	var descriptors []string
	for word := range strings.FieldsSeq("quota quota@free quota@pro quota@max quota@gold api@pro plain@pro credit credit@trial prepaid metered@pro metered@all") {
		f.rules = append(f.rules, fmt.Sprintf("{match: {host: %s}, key: 'header:X-User', policy: %s}", labelOf(word), word))
		descriptors = append(descriptors, fmt.Sprintf("{key: %s, policy: %s, force: false}", labelOf(word), word))
	}
	for _, word := range []string{"quota@max", "quota@pro"} {
		f.rules = append(f.rules, fmt.Sprintf("{match: {host: both}, key: 'header:X-User', policy: %s}", word))
	}
	f.domains["plans"], f.domains["pairs"] = strings.Join(descriptors, ", "), "{key: k, policy: plain}"
	return f
}

// planCell is a row for one front end and one route.
type planCell struct {
	planFrontEnd
	*route
	row  *planRow
	user string
	word string // the first that the row checks
}

func planCells(d *deployment, routes []*route) (all []*planCell) {
	for i := range planTable {
		row := &planTable[i]
		var words []string
		several := false
		for _, step := range slices.Concat(row.steps, row.outage) {
			if checked, _, isCheck := strings.Cut(step, ": "); isCheck {
				words, several = append(words, checked), several || strings.Contains(checked, " ")
			}
		}
		switches := len(slices.Compact(slices.Clone(words))) > 1
		for _, r := range routes {
			sidecar := r.node != d.entry
			for _, f := range planFrontEnds {
				lacksForm := (several && !f.several) || (switches && f.ownKeys) || (row.outage != nil && f.atomic)
				lacksState := (sidecar && (f.scripted || row.atNode)) || (!sidecar && row.cached) || (row.atNode && d.sharded)
				if !lacksForm && !lacksState {
					user := fmt.Sprint(d.tags()[len(all)%len(d.tags())], "c", len(all))
					all = append(all, &planCell{planFrontEnd: f, route: r, row: row, user: user, word: words[0]})
				}
			}
		}
	}
	return all
}

var onlyInHTTP = regexp.MustCompile(` w=\d+| balance`)

func (c *planCell) run(t *testing.T, steps []string) {
	key := c.user
	if c.key != nil {
		key = c.key(c.word, c.user)
	}
	for _, step := range steps {
		words, want, isCheck := strings.Cut(step, ": ")
		got := ""
		if isCheck {
			got = c.send(c.client, strings.Fields(words), c.user)
		} else if _, err := c.operator(step).do(strings.Replace(step, "KEY", key, 1)); err != nil {
			got = err.Error()
		} else if c.row.atNode {
			c.d.awaitReplication() // headers come from the follower's state
		}
		if c.protocol == overRESP {
			want = onlyInHTTP.ReplaceAllString(want, "")
		}
		if got != want {
			t.Errorf("%s, through %s of the %s: %q gives %q", c.row.name, c.planFrontEnd.name, c.route.name, step, got)
			return
		}
	}
}

// operator returns where a command goes. A sidecar forwards GRANT, but not OVERRIDE.
func (c *planCell) operator(command string) *client {
	if strings.HasPrefix(command, "GRANT") {
		return c.client
	}
	return c.d.client
}

func TestPlans(t *testing.T) { onTopologies(t, runPlans) }

func runPlans(t *testing.T, on topology) {
	on.deploy(t, planFiles(), "error", func(t *testing.T, d *deployment) {
		routes := []*route{{client: d.client, name: "node", d: d, node: d.entry}, d.addSidecar()}
		firstGrantInATransaction(t, d)
		cells := planCells(d, routes)
		each(cells, func(c *planCell) { c.run(t, c.row.steps) })
		for _, r := range routes {
			settleUnderATier(t, r)
			twoRulesOfOneCounter(t, r)
		}
		loansOfTiers(t, routes[1])
		if !on.process { // it takes minutes
			unknownTiersAreReported(t, d, routes)
		}
		runOutage := func(r *route) {
			each(cells, func(c *planCell) {
				if c.route == r {
					c.run(t, c.row.outage)
				}
			})
		}
		if on.replicated() {
			d.loseQuorum()
			runOutage(routes[0])
		}
		d.entry.Kill()
		d.cluster.Eventually("the sidecar has lost its upstream", func() bool { return routes[1].node.Info("INFO")["upstream_up"] == "0" })
		runOutage(routes[1])
	})
}

// With shards, the first grant of a policy changes the catalog, which the key's shard cannot do.
func firstGrantInATransaction(t *testing.T, d *deployment) {
	for _, want := range []int64{1, 0} {
		if got, err := d.transact("GRANT credit {c}first 5 ID order"); got != want {
			t.Errorf("GRANT in MULTI: %v, %v, want %d", got, err, want)
		}
	}
	d.entry.AwaitLog(`via=multi action="GRANT credit {c}first 5 ID order" result=ok`)
}

func settleUnderATier(t *testing.T, r *route) {
	user := "settles-at-" + r.name
	request := func(mode string, cost int, words ...string) map[string]any {
		var checks []any
		for _, word := range words {
			checks = append(checks, map[string]any{"policy": word, "key": user, "cost": cost})
		}
		return map[string]any{"id": mode, "mode": mode, "checks": checks}
	}
	for _, step := range []struct {
		path string
		body map[string]any
		want string
	}{
		{"/v1/check", request("consume", 5, "quota@max"), `"policy":"quota","limit":9,"remaining":4`},
		{"/v1/settle", request("consume", 1, "quota@max"), `{"settled":true,"limits":[{"policy":"quota","settled":true}]}`},
		{"/v1/check", request("force", 2, "quota@max", "quota@pro"), `"policy":"quota","limit":3,"remaining":-2`},
	} {
		if status, _, body := r.roundTrip(step.path, nil, step.body); status != http.StatusOK || !strings.Contains(string(body), step.want) {
			t.Errorf("%s of the %s with %v: %d %s, want %s", step.path, r.name, step.body, status, body, step.want)
		}
	}
}

// A request that matches two rules with one counter is charged once, as if they named the same tier.
func twoRulesOfOneCounter(t *testing.T, r *route) {
	const want = "ok quota q=3 r=2 w=86400"
	if got := spellResponse(r.roundTrip("/check", gatewayHeader("both", "both-at-"+r.name), nil)); got != want {
		t.Errorf("two rules at the %s: %q, want %q", r.name, got, want)
	}
}

func loansOfTiers(t *testing.T, sidecar *route) {
	limitOf := func(word string) any {
		reply, err := redis.Values(sidecar.do("LIMIT", word, "hot-key"))
		must(t, err)
		return reply[1]
	}
	sidecar.d.cluster.Eventually("the sidecar decides from a loan", func() bool {
		for range 10 {
			if got := limitOf("hot@pro"); got != int64(100000) {
				t.Fatalf("hot@pro has the limit %v", got)
			}
		}
		return sidecar.node.Info("INFO").Int("sidecar_local_allowed") > 0
	})
	if got := limitOf("hot"); got != int64(1000) {
		t.Errorf("beside a loan of hot@pro, hot has the limit %v", got)
	}
}

func unknownTiersAreReported(t *testing.T, d *deployment, routes []*route) {
	problem := func(r *route) string {
		for _, p := range health.Judge(health.Info(r.node.Info("INFO"))) {
			if p.Name == "unknown_tier" {
				return p.Text
			}
		}
		return ""
	}
	counted := func() (n int64) {
		for _, node := range d.nodes {
			n += node.Info("INFO").Int("unknown_tiers")
		}
		return n
	}
	time.Sleep(time.Minute) // of virtual time, after which the log warns again
	before := counted()
	for i, word := range []string{"quota@", "quota@", "quota@a:b", "quota@made-up"} {
		if got := routes[1].limit(check{Policy: word, Key: "typo"}, ""); (got == "1 ok") != (i == 0) {
			t.Errorf("check %d, under %s: %s", i, word, got)
		}
	}
	if got := counted() - before; got != 4 {
		t.Errorf("4 checks under unknown tiers are counted as %d", got)
	}
	for _, r := range routes {
		d.cluster.Eventually("the log warns", func() bool { return strings.Contains(r.node.Log(), `policy=quota tier=""`) })
		if got := problem(r); !strings.HasPrefix(got, "policy 'quota' has no tier ''") {
			t.Errorf("the status of the %s says %q", r.name, got)
		}
	}
	for name := range d.stats(t) {
		if strings.Contains(name, "@") {
			t.Errorf("STATS has %s", name)
		}
	}
}
