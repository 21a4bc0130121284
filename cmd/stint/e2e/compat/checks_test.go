//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// checkPipelines are pipelines that also go through sidecars and across shards, so
// they change no policy. Their policies are those of stateCases, but none by the month, whose length a sidecar takes
// from the real clock.
//
// A denial's rows depend on which limits share a shard, so the keys of a denied request have the hash tag {@}.
var checkPipelines = []string{
	"CHECK three @a 2; CHECK three @a 2; CHECK three @b 4; CHECK three scraper 1; CHECK three monitor 9; CHECK login eve 1",
	"CHECK three @a 1 metered @b 20 exact @c 2 smooth @d 1 daily @e 9 fixed-window:2:1h @f 1 three @a 1",
	"CHECK three {@} 3 metered {@} 60; CHECK exact {@} 1 three {@} 1 metered {@} 60; USAGE metered {@}",
	"CHECK three @a 1 metered @b 30 jobs @c 1 ID x TTL 1m; CHECK three @a 1 metered @b 30 jobs @c 1 ID x TTL 1m; CHECK jobs @c 1 ID y; " +
		"SETTLE three:@a x 0 metered:@b x 45 jobs:@c x 0; USAGE metered @b; CHECK three @a 1 jobs @c 1 ID y",
	"CHECK leaky @a 1; CHECK leaky @a 1 MAXWAIT 1m; CHECK leaky @a 1 ID x MAXWAIT 2h",

	"LIMITALL three @a 1 ID x metered @b 30 ID y jobs @c 1 ID z TTL 1m; LIMITALL three @a 1 ID x metered @b 30 ID y jobs @c 1 ID z TTL 1m",
	"LIMITALL leaky {@} 1 three {@} 1; LIMITALL three {@} 1 leaky {@} 1 MAXWAIT 1m; LIMITALL exact {@} 1 three {@} 3",
	"LIMIT three @a 2 ID x TTL 1m; LIMIT three @a 2 ID x; LIMIT three @a 5 SHADOW; LIMIT three @a PEEK; LIMIT three @b FROM 192.0.2.7",

	`ENFORCE open together three @a 2 "" "" "" "" together metered @b 1 closed "" 203.0.113.9 "" alone jobs @c 1 "" "" "" x`,
	`ENFORCE error together three {@} 4 "" "" "" "" together exact {@} 1 "" "" "" "" alone smooth {@} 1 "" "" "" ""`,
	`ENFORCE closed force three @a 5 "" "" "" "" shadow exact @b 9 "" "" "" "" shadow-force smooth @c 9 "" "" "" ""; ` +
		"LIMIT three @a PEEK; " + // shards run the neighbouring ENFORCEs of a sidecar in any order
		`ENFORCE closed refund three @a 3 "" "" "" "" alone three @d 1 "" "" 192.0.2.7 ""; LIMIT three @a PEEK`,

	// Tiers and blocked addresses.
	"CHECK tiered^pro @a 5 WITH MODES; CHECK tiered @a 1; LIMIT tiered^pro @a 4; LIMIT tiered^pro @a",
	"LIMITALL tiered^pro @a 5 ID x three @b 1 ID x; SETTLE tiered:@a x 2; LIMIT tiered^pro @a PEEK",
	"CHECK three @a 1 UNLESSBLOCKED 192.0.2.7; LIMIT three @a UNLESSBLOCKED 203.0.113.9; CHECK credits acme 31",

	// Computed rates, and whole numbers as Java and redigo write them.
	"THROTTLE @a 2.0 1.6666666666666667 2.0; THROTTLE @a 2 100/m; LEAK @b 5 2.5e-05; WINDOW @c 5.0 60.0 2.0 SLIDING",
	"CHECK computed @a 2.0; LIMIT computed @a; LIMIT token-bucket:2:33.333333333333336/m @b 2",
	"THROTTLE @a 1.0E7 1/s 1e+06; WINDOW @b 2.0E7 1h 1.5E7; CHECK fixed-window:20000000:1h @c 1.0E7",
}

// receiptPolicies has a policy of stateCases for each algorithm that can be settled at a cost.
var receiptPolicies = []string{"three", "leaky", "smooth", "exact", "fixed", "pro"}

// shareReceipts sends a check through one node and repeats it through the others. The next step of the upgrade settles
// it, so one build settles the receipts that the other has written.
func (tr *traffic) shareReceipts(d deployment) {
	for i, settle := range tr.unsettled {
		settle(d[i%len(d)])
	}
	tr.unsettled = nil
	for _, policy := range receiptPolicies {
		key := tr.newKey()
		check := fmt.Sprintf("CHECK %s %s 3 ID a TTL 1h", policy, key)
		d[0].expect(check, " ok]]")
		for _, n := range d[1:] {
			n.expect(check, " repeat]]")
		}
		tr.unsettled = append(tr.unsettled, func(n *node) {
			n.expect(fmt.Sprintf("SETTLE %s:%s a 1", policy, key), "1")
			reply := n.do(fmt.Sprintf("LIMIT %s %s PEEK", policy, key)).([]any)
			if used := reply[1].(int64) - reply[2].(int64); used != 1 {
				n.t.Errorf("%s: %s:%s has used %d after 3 were settled at 1", n, policy, key, used)
			}
		})
	}
}

// startSidecars starts a sidecar of the release and a current one. They have no files, so their rules are those of the
// upstream's revision.
func (tr *traffic) startSidecars(upstream deployment) {
	var addrs []string
	for _, n := range upstream {
		addrs = append(addrs, n.addr)
	}
	for _, b := range []*build{newest, current} {
		n := newNode(upstream[0].t, "sidecar", "--upstream", strings.Join(addrs, ","), "--decision-timeout", "10s")
		n.withoutRules = true
		tr.sidecars = append(tr.sidecars, n.start(b))
	}
}

// throughSidecars wants the sidecars to reply to checks as the release's leader did, and to share limits with a node.
func (tr *traffic) throughSidecars(upstream *node) {
	for _, n := range tr.sidecars {
		testnet.Eventually(n.t, n.String()+" has its upstream's rules and decisions", func() bool {
			reply, _ := n.try("LIMIT three " + tr.newKey())
			return strings.HasSuffix(fmt.Sprint(reply), " ok]") && n.check("/key", tr.newKey()) == http.StatusOK
		})
	}
	tr.compareReplies(tr.sidecars, checkPipelines)
	all := append(deployment{upstream}, tr.sidecars...)
	tr.shareLimits(all)
}
