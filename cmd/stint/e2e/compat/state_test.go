//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// A stateCase is state that a release writes. It is verified on every node after each kind of upgrade: from a
// data directory, from a backup, and at each step of a rolling upgrade.
type stateCase struct {
	needs string // as in node.has; releases without it do not get the case

	// write runs once on the release. verify runs many times, so it must consume nothing.
	write func(old *node) (verify func(*node))
}

var stateCases = []stateCase{
	{"", kept("THROTTLE bucket 10 1/h 4", "THROTTLE bucket 10 1/h PEEK", "PTTL bucket")},
	{"", kept("LEAK leak 10 1/h 4", "LEAK leak 10 1/h PEEK")},
	{"", kept("CL.THROTTLE cell 9 1 3600 4", "CL.THROTTLE cell 9 1 3600 0")},
	{"", kept("WINDOW fixed 10 1d 4 FIXED", "WINDOW fixed 10 1d FIXED PEEK")},
	{"", kept("WINDOW sliding 10 1d 4 SLIDING", "WINDOW sliding 10 1d SLIDING PEEK")},
	{"", kept("WINDOW log 10 1d 4 LOG; WINDOW log 10 1d LOG", "WINDOW log 10 1d LOG PEEK")},
	{"", kept("ACQUIRE leases 2 1h ID a; ACQUIRE leases 2 2h ID b", "RENEW leases a 1h", "RENEW leases b 2h", "PTTL leases")},
	{"", kept("SELECT 7; THROTTLE bucket 10 1/h 7", "SELECT 7; THROTTLE bucket 10 1/h PEEK")},
	{"", kept("SELECT 8"+repeat(100, "; THROTTLE k# 10 1/h"), "SELECT 8; DBSIZE")},
	{"", kept("LIMIT token-bucket:20:100/m inline 5", "LIMIT token-bucket:20:100/m inline PEEK")},

	{"", keptPolicy("three", "token-bucket 3 1/d")},
	{"", keptPolicy("leaky", "leaky-bucket 5 1/h FAIL closed")},
	{"", keptPolicy("daily", "fixed-window 5 1d SHADOW")},
	{"", keptPolicy("smooth", "sliding-window 5 1d FAIL open")},
	{"", keptPolicy("exact", "sliding-log 5 1d")},
	{"OVERRIDE", keptPolicy("monthly", "calendar-window 50 month TZ Europe/Berlin")}, // released together
	{"", kept("POLICY SET jobs concurrency 1 1h; LIMIT jobs ann ID a", "RENEW jobs:ann a 1h")},
	{"", kept("POLICY SET login token-bucket 1 1/m BAN 2 1m 1d"+repeat(4, "; LIMIT login eve"), "LIMIT login eve PEEK")},

	{"OVERRIDE", kept("OVERRIDE SET three acme 200 10/h FOR 12h NOTE launch; LIMIT three acme 50", "OVERRIDE GET three acme", "LIMIT three acme PEEK")},
	{"OVERRIDE", kept("OVERRIDE SET three monitor OPEN", "LIMIT three monitor 99 PEEK")},
	{"OVERRIDE", kept("OVERRIDE SET three scraper BLOCK FOR 1d", "LIMIT three scraper PEEK")},

	// Loans, billing days and overrides of networks were released together.
	{"BORROW", kept(loanPolicies+firstReports+"; "+laterReport, "INSPECT hot:k", laterReport, "LIMIT hot k 401 PEEK")},
	{"BORROW", keptPolicy("unlent", "token-bucket 5 1/h BORROW no")},
	{"BORROW", keptPolicy("billed", "calendar-window 50 month DAY 10")},
	{"BORROW", kept("OVERRIDE SET billed acme DAY 20; LIMIT billed acme 3", "OVERRIDE GET billed acme", "LIMIT billed acme PEEK")},
	{"BORROW", kept("OVERRIDE SET three 192.0.2.0/24 BLOCK", "LIMIT three 192.0.2.7 PEEK")},

	// Repeating a request with an ID consumes nothing, unless its receipt is lost.
	{"SETTLE", keptPolicy("fixed", "fixed-window 5 1d")},
	{"SETTLE", keptPolicy("metered", "calendar-window 100 day HISTORY 2")},
	{"SETTLE", kept(firstRequests+"; "+laterRequests, "POLICY GET pro", "LIMIT pro acme 20 ID open", "USAGE pro acme")},
	{"SETTLE", kept("LIMIT three settled 3 ID a; SETTLE three:settled a 1", "SETTLE three:settled a 1", "LIMIT three settled PEEK")},
	{"SETTLE", keptReceipt("CHECK three held 1 leaky held 2 smooth held 3 exact held 4 fixed held 5 jobs held 1 ID a TTL 1h")},

	{"REVISION", kept(applyPolicy("first")+"; LIMIT first ann 2; "+applyPolicy("second")+"; REVISION ROLLBACK CONFIRM AUTHOR bob",
		"REVISION LIST", "REVISION GET", "REVISION GET 3", "REVISION DIFF", "LIMIT first ann PEEK")},

	// Tiers, layers, grants and lifetime quotas were released together. The month ends in 1339200000 ms.
	{"GRANT", keptExactly("POLICY SET plan calendar-window 1000 month HISTORY 2 TIER pro 100000 TIER team 5000; LIMIT plan@pro acme 60000", replies{
		"LIMIT plan@pro acme PEEK":  "[1 100000 40000 0 1339200000 ok]",
		"LIMIT plan@team acme PEEK": "[0 5000 -55000 1339200000 1339200000 quota]",
		"LIMIT plan acme PEEK":      "[0 1000 -59000 1339200000 1339200000 quota]",
	})},
	{"GRANT", keptPolicy("tiered", "token-bucket 3 1/h TIER pro 9 2/h")},
	{"GRANT", keptExactly("OVERRIDE SET plan layered 3000 month NOTE contract; OVERRIDE SET plan layered x2 FOR 12h NOTE launch; "+
		"LIMIT plan layered 70; OVERRIDE SET plan layered BLOCK FOR 1h NOTE fraud", replies{
		"OVERRIDE GET plan layered": "[key layered override BLOCK override_ms 3600000 note fraud layers [[override BLOCK override_ms 3600000 note fraud] " +
			"[override x2 override_ms 43200000 note launch] [override 3000 month override_ms -1 note contract]]]",
		"LIMIT plan layered PEEK": "[0 1000 0 3600000 3600000 blocked]",
		"USAGE plan layered":      "[[2020-06-01 1590969600000 1593561600000 70 6000 5930 0]]",
	})},
	{"GRANT", keptExactly("OVERRIDE SET plan raised +500; LIMIT plan@team raised 7", replies{
		"LIMIT plan@team raised PEEK": "[1 5500 5493 0 1339200000 ok]",
	})},
	{"GRANT", keptExactly("GRANT plan topped 500 ID order; GRANT plan topped -200 ID refund; LIMIT plan topped 1100", replies{
		"LIMIT plan topped PEEK":           "[1 1300 200 0 1339200000 ok]",
		"GRANT plan topped 500 ID order":   "0",
		"GRANT plan topped -200 ID refund": "0",
	})},
	{"GRANT", keptExactly("POLICY SET credits calendar-window 0 lifetime; GRANT credits acme 50 ID order; LIMIT credits acme 20", replies{
		"LIMIT credits acme 31 PEEK":     "[0 50 30 -1 -1 quota]",
		"USAGE credits acme":             "[[lifetime 1592222400000 -1 20 50 30 0]]",
		"GRANT credits acme 50 ID order": "0",
	})},

	// Kept grants, overage and saved counts were released together.
	{"grant --keep", keptOverage},

	// Computed rates and the undo of a calendar edit were released together with this flag.
	{"--http-previous-token-file", keptComputedRates},
	{"--http-previous-token-file", keptUndo},

	// Soft tiers, reports, the insertion order and the log as the default window were released together with ERASE.
	{"ERASE", keptExactly(softPlans+"; LIMIT plans@pro k 8", replies{"LIMIT plans@pro k PEEK": "[1 5 -3 0 1339200000 ok]"})},
	{"ERASE", kept("WINDOW default 10 1d 4", "WINDOW default 10 1d PEEK")},
	{"ERASE", kept("HSET fields b 1 a 2; SADD members b a", "HGETALL fields", "SMEMBERS members")},
	{"ERASE", keptErasure},

	{"GAP", keptAcceptedGap},
	{"UNRECORDED", keptExactly("UNRECORDED ADD plan sidecar 1 1592222400000 3 30 1 2 20", replies{
		"UNRECORDED GET plan": "[2020-06-01 2020-06-30 3 30 1 2 20 0]",
	})},

	{"INCRBY", kept("INCRBY number 41; EXPIRE number 500", "GET number", "PTTL number")},
	{"SET", kept("SET string text EX 900; SET long "+repeat(2000, "#,"), "GET string", "PTTL string", "GET long")},
	{"SETRANGE", kept("SETRANGE longer 40000 x; SETRANGE longer 5 y", "GET longer")},
	{"HSET", kept("HSET hash a 1 b two", "HMGET hash a b")},
	{"ZADD", kept("ZADD zset 1.5 x"+repeat(300, " # m#"), "ZRANGE zset 0 -1 WITHSCORES")},
	{"RPUSH", kept("RPUSH list a"+repeat(300, " run")+"; LPUSH list b b b", "LRANGE list 0 -1")},
	{"SADD", kept("SADD set a b", "SCARD set", "SISMEMBER set b")},

	{"--rules", usedUp("/check, inline limit by address", func(n *node) int { return n.check("/address", "203.0.113.9") })},
	{"--rules", usedUp("/check, inline limit by header", func(n *node) int { return n.check("/key", "used") })},
	{"--rules", usedUp("/check, policy", func(n *node) int { return n.check("/policy", "used") })},
	{"--envoy-rules", usedUp("Envoy", func(n *node) int { return n.envoy("user", "used") })},

	// Releases up to 0.3 stored these callers under keys that are not canonical.
	{"--rules", afterMigration(usedUp("a token, inline limit", func(n *node) int { return n.checkWithHeader("/token", "Authorization", "bearer used") }))},
	{"--rules", usedUp("a token, policy", func(n *node) int { return n.checkWithHeader("/token-policy", "Authorization", "bearer used") })},
	{"--rules", usedUp("IPv6 in a header", func(n *node) int { return n.checkWithHeader("/real-ip", "X-Real-Ip", "2001:db8:1::7") })},
	{"--envoy-rules", afterMigration(usedUp("IPv6 from Envoy", func(n *node) int { return n.envoy("remote_address", "2001:db8:1::7") }))},
	{"--rules", keptBlock("/real-ip", "X-Real-Ip", "2001:db8:2::7")},
}

// withoutNewFields removes the fields that replies have gained since 0.4, if they are empty.
var withoutNewFields = strings.NewReplacer(" warnings []", "")

// kept is a case in which each of reads keeps the reply that the release gave after writes.
func kept(writes string, reads ...string) func(*node) func(*node) {
	return func(old *node) func(*node) {
		var before, want []string
		for _, read := range reads {
			reply, _ := old.try(read)
			before = append(before, fmt.Sprint(reply))
		}
		old.do(writes)
		for i, read := range reads {
			want = append(want, withoutNewFields.Replace(fmt.Sprint(old.doReleased(read))))
			if want[i] == before[i] {
				old.t.Fatalf("%s cannot detect a loss: it replies %s without the state too", read, want[i])
			}
		}
		return func(n *node) {
			for i, read := range reads {
				if got := withoutNewFields.Replace(fmt.Sprint(n.doReleased(read))); got != want[i] {
					n.t.Errorf("%s: %s = %.300s, want %.300s", n, read, got, want[i])
				}
			}
		}
	}
}

// replies has the whole reply of each command.
type replies map[string]string

// keptExactly is a case whose replies are spelled out, so the release must give them too.
func keptExactly(writes string, reads replies) func(*node) func(*node) {
	return func(old *node) func(*node) {
		old.do(writes)
		return func(n *node) {
			for read, want := range reads {
				n.expectReleased(read, want)
			}
		}
	}
}

// keptPolicy is a case with a policy and a counter under it. POLICY GET may gain fields.
func keptPolicy(name, spec string) func(*node) func(*node) {
	fields := func(n *node) (all []string) {
		for pair := range slices.Chunk(n.do("POLICY GET "+name).([]any), 2) {
			all = append(all, fmt.Sprint(pair))
		}
		return all
	}
	return func(old *node) func(*node) {
		old.do("POLICY SET " + name + " " + spec)
		want, counter := fields(old), kept("LIMIT "+name+" ann 2", "LIMIT "+name+" ann PEEK")(old)
		return func(n *node) {
			noneLost(n.t, fmt.Sprint(n, ": fields of policy ", name), want, fields(n))
			counter(n)
		}
	}
}

// keptReceipt is a case in which a CHECK with an ID stays a repeat.
func keptReceipt(check string) func(*node) func(*node) {
	return func(old *node) func(*node) {
		old.do(check)
		want := fmt.Sprint(old.do(check))
		if !strings.Contains(want, " repeat]") {
			old.t.Fatalf("%s leaves no receipt: %s", check, want)
		}
		return func(n *node) { n.expect(check, want) }
	}
}

// applyPolicy returns a command that makes a revision whose policies file has one policy.
func applyPolicy(name string) string {
	return fmt.Sprintf(`REVISION APPLY CONFIRM AUTHOR ann FILE policies p.yaml {"policies":{%q:{"capacity":7,"rate":"1/d"}}}`, name)
}

// usedUp is a case in which a limit of 3 is used up and stays so. request returns an HTTP status.
func usedUp(what string, request func(*node) int) func(*node) func(*node) {
	return func(old *node) func(*node) {
		for range 3 {
			if got := request(old); got != http.StatusOK {
				old.t.Errorf("%s: %s: %d within the limit", old, what, got)
			}
		}
		return func(n *node) {
			if got := request(n); got != http.StatusTooManyRequests {
				n.t.Errorf("%s: %s: %d for a limit that was used up", n, what, got)
			}
		}
	}
}

// afterMigration verifies a case once the counters of inline limits have the names of their rules. Until then, a request
// moves only the counter under its canonical key, and so misses one that 0.2 has stored under another spelling.
func afterMigration(write func(*node) func(*node)) func(*node) func(*node) {
	return func(writer *node) func(*node) {
		old, verify := writer.build, write(writer)
		return func(n *node) {
			if old.level < ruleCountersLevel && n.build != old {
				testnet.Eventually(n.t, n.String()+" has migrated its counters", func() bool { return len(n.do("KEYS @by-token:*").([]any)) > 0 })
			}
			verify(n)
		}
	}
}

// keptBlock is a case in which a header's value is blocked under the policy three, as the caller spells it.
func keptBlock(path, header, value string) func(*node) func(*node) {
	return func(old *node) func(*node) {
		old.do("OVERRIDE SET three header:" + header + "=" + value + " BLOCK")
		return func(n *node) {
			if got := n.checkWithHeader(path, header, value); got != http.StatusTooManyRequests {
				n.t.Errorf("%s: %d for the blocked %s %s", n, got, header, value)
			}
		}
	}
}

// repeat repeats text, with # replaced by a counter.
func repeat(n int, text string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(text, "#", fmt.Sprint(i)))
	}
	return b.String()
}

// fill writes the cases that the running build supports. verify checks all of them through every node.
func (d deployment) fill() (verify func(deployment)) {
	var checks []func(*node)
	for _, c := range stateCases {
		if d[0].has(c.needs) {
			checks = append(checks, c.write(d[0]))
		}
	}
	d.awaitConvergence()
	verify = func(d deployment) {
		for _, n := range d {
			for _, check := range checks {
				check(n)
			}
		}
	}
	verify(d)
	return verify
}
