//go:build (integration || packages) && unix && !race

package conformance

// responses spells the words of the table in each protocol: allowed and reason; status, problem title and
// X-RateLimit-Mode; Envoy's overall code and problem title, or a gRPC status.
var responses = map[string][3]string{
	"ok":      {"1 ok", "200", "OK"},
	"exempt":  {"1 exempt", "200", "OK"},
	"shadow":  {"1 shadow", "200", "OK"},
	"quota":   {"0 quota", "429 Too many requests", "OVER_LIMIT Too many requests"},
	"blocked": {"0 blocked", "429 Blocked", "OVER_LIMIT Blocked"},
	"banned":  {"0 banned", "429 Blocked for a while", "OVER_LIMIT Blocked for a while"},

	"open":          {"1 open", "200, mode open", "OK"},
	"closed":        {"0 closed", "503 Service unavailable, mode closed", "OVER_LIMIT Service unavailable"},
	"local":         {"1 local", "200, mode local", "OK"},
	"local-refused": {"0 local", "429 Too many requests, mode local", "OVER_LIMIT Too many requests"},

	"oom":     {"OOM", "503 Service unavailable", "Unavailable"},
	"down":    {"CLUSTERDOWN", "503 Service unavailable", "Unavailable"},
	"invalid": {"ERR", "503 Service unavailable", "FailedPrecondition"},
}

// table has the documented behaviour. Each row runs for all algorithms, frontEnds and topologies.
var table = []section{
	{name: "edit", rows: []row{
		{"lower", limit{n: 3}, steps{
			gets("ann", "ok ok ok"), edit(limit{n: 2}), reload, gets("ann", "quota"), gets("bob", "ok ok quota"),
		}, &stats{allowed: 5, refused: 2}},
		{"lower in the policies file", limit{n: 3, file: true}, steps{
			gets("ann", "ok ok ok"), edit(limit{n: 2, file: true}), reload, gets("ann", "quota"), gets("bob", "ok ok quota"),
		}, &stats{allowed: 5, refused: 2}},
		{"another failure mode", limit{n: 1, fail: "open"}, steps{
			gets("ann", "ok"), edit(limit{n: 1, fail: "closed"}), reload, gets("ann", "quota"),
		}, &stats{allowed: 1, refused: 1}},
		{"overrides stay", limit{n: 3}, steps{
			override("ann", 1), override("198.51.100.0/24", "BLOCK"), edit(limit{n: 2}), reload,
			gets("ann", "ok quota"), gets("198.51.100.7", "blocked"),
		}, &stats{allowed: 1, refused: 1, banned: 1}},
	}},

	{name: "edit and restart", rows: []row{
		{"raise", limit{n: 2}, steps{
			gets("ann", "ok"), edit(limit{n: 4}), reload,
			// A bucket keeps the share that is used, the others the number.
			either(bucket, gets("ann", "ok ok quota"), gets("ann", "ok ok ok quota")),
			restart, gets("ann", "quota"),
		}, nil},
		{"longer period", limit{n: 2}, steps{
			gets("ann", "ok"), edit(limit{n: 2, monthly: true}), reload,
			// A request's limit in another unit than the file's has its own counter.
			either(limitInRequest, gets("ann", "ok ok quota"), gets("ann", "ok quota")),
			restart, gets("ann", "quota"),
		}, nil},
		{"lower while stopped", limit{n: 3, file: true}, steps{
			gets("ann", "ok ok ok"), reload, edit(limit{n: 2, file: true}), restart, gets("ann", "quota"), gets("bob", "ok ok quota"),
		}, nil},
		{"overrides stay", limit{n: 3}, steps{
			override("ann", 1), override("2001:db8::/32", "BLOCK"), restart, gets("ann", "ok quota"), gets("2001:db8::1", "blocked"),
		}, nil},
		{"bans stay", limit{n: 1, ban: true}, steps{
			gets("ann", "ok quota banned"), edit(limit{n: 9, ban: true}), reload, gets("ann", "banned"), restart, gets("ann", "banned"),
		}, nil},
	}},

	{name: "override", rows: []row{
		{"limit of a key", limit{n: 1}, steps{
			override("ann", 2), gets("ann", "ok ok quota"), gets("bob", "ok quota"),
		}, &stats{allowed: 3, refused: 2}},
		{"OPEN and BLOCK of a key charge nothing", limit{n: 1}, steps{
			override("ann", "OPEN"), gets("ann", "exempt exempt"), override("ann", "BLOCK"), gets("ann", "blocked"),
			deleteOverride("ann"), gets("ann", "blocked"), unblock("ann"), gets("ann", "ok quota"),
		}, &stats{allowed: 3, refused: 1, banned: 2}},
		{"address", limit{n: 1}, steps{
			override("203.0.113.9", "BLOCK"), gets("203.0.113.9", "blocked"), gets("::ffff:203.0.113.9", "blocked"), gets("203.0.113.90", "ok"),
			override("203.0.113.9", 2), gets("203.0.113.9", "blocked"), unblock("203.0.113.9"), gets("203.0.113.9", "ok ok quota"),
			override("203.0.113.9", "OPEN"), gets("203.0.113.9", "exempt"),
		}, &stats{allowed: 4, refused: 1, banned: 3}},
		{"longest prefix", limit{n: 1}, steps{
			override("198.51.100.0/24", "BLOCK"), override("198.51.100.16/28", "OPEN"), override("198.51.0.0/16", 2),
			gets("198.51.100.15", "blocked"), gets("198.51.100.16", "exempt exempt"),
			gets("198.51.101.1", "ok ok quota"), gets("198.51.101.2", "ok ok"),
			deleteOverride("198.51.100.16/28"), gets("198.51.100.16", "blocked"),
		}, &stats{allowed: 6, refused: 1, banned: 2}},
		{"IPv6", limit{n: 1}, steps{
			override("2001:db8::/33", "BLOCK"), override("2001:db8:1::/48", "OPEN"), override("2001:DB8:1:0::9", "BLOCK"),
			gets("2001:db8:2::1", "blocked"), gets("2001:db8:1::8", "exempt exempt"), gets("2001:db8:1::9", "blocked"),
			gets("2001:db8:8000::1", "ok quota"),
		}, &stats{allowed: 3, refused: 1, banned: 2}},
	}},

	{name: "override of a key's address", rows: []row{
		{"exempt network", limit{n: 1}, steps{
			override("198.51.100.0/24", "OPEN"), gets("ann@203.0.113.9", "ok"),
			either(sendsAddress, gets("ann@198.51.100.7", "exempt"), gets("ann", "quota")),
			override("ann", "BLOCK"), gets("ann@198.51.100.7", "blocked"),
		}, nil},
		{"an exempt key does not lift a block", limit{n: 1}, steps{
			override("198.51.100.0/24", "BLOCK"), override("ann", "OPEN"), gets("ann@203.0.113.9", "exempt"),
			either(sendsAddress, gets("ann@198.51.100.7", "blocked"), gets("ann", "exempt")),
		}, nil},
	}},

	{name: "shadow and ban", rows: []row{
		{"shadow, then enforced", limit{n: 1, shadow: true}, steps{
			gets("ann", "ok shadow shadow"), edit(limit{n: 1}), reload, gets("ann", "quota"),
		}, &stats{allowed: 1, shadow: 2, refused: 1}},
		{"shadow with overrides", limit{n: 1, shadow: true}, steps{
			override("ann", 2), gets("ann", "ok ok shadow"), override("198.51.100.0/24", "BLOCK"), gets("198.51.100.7", "shadow"),
		}, &stats{allowed: 2, shadow: 2}},
		{"shadow bans nobody", limit{n: 1, shadow: true, ban: true}, steps{
			gets("ann", "ok shadow shadow"), edit(limit{n: 1, ban: true}), gets("ann", "quota"),
		}, &stats{allowed: 1, shadow: 2, refused: 1}},
		{"ban until DEL", limit{n: 1, ban: true}, steps{
			gets("ann", "ok quota banned banned"), gets("bob", "ok"), deleteKey("ann"), gets("ann", "ok"),
		}, &stats{allowed: 3, refused: 1, banned: 2}},
		{"ban with overrides", limit{n: 1, ban: true}, steps{
			gets("ann", "ok quota banned"), override("ann", 9), gets("ann", "banned"), override("ann", "OPEN"), gets("ann", "exempt"),
		}, &stats{allowed: 2, refused: 1, banned: 2}},
	}},

	{name: "full memory", rows: []row{
		{"no FAIL", limit{n: 2}, steps{
			gets("old", "ok"), fillMemory, gets(fresh, "oom"), gets("old", "ok quota"), freeMemory, gets(fresh, "ok ok quota"),
		}, &stats{allowed: 4, refused: 2}},
		{"open", limit{n: 2, fail: "open"}, steps{
			gets("old", "ok"), fillMemory, gets(fresh, "open open open"), gets("old", "ok quota"),
		}, &stats{allowed: 2, refused: 1}},
		{"closed", limit{n: 2, fail: "closed"}, steps{
			gets("old", "ok"), fillMemory, gets(fresh, "closed"), gets("old", "ok quota"),
		}, &stats{allowed: 2, refused: 1}},
		{"local", limit{n: 2, fail: "local"}, steps{
			gets("old", "ok"), fillMemory, gets(fresh, "closed"), gets("old", "ok quota"),
		}, &stats{allowed: 2, refused: 1}},
		{"shadow", limit{n: 1, shadow: true}, steps{
			gets("old", "ok"), fillMemory, gets(fresh, "open"), gets("old", "shadow"),
		}, &stats{allowed: 1, shadow: 1}},
		{"shadow before closed", limit{n: 1, shadow: true, fail: "closed"}, steps{
			fillMemory, gets(fresh, "open"),
		}, &stats{}},
		{"an existing log or set of leases grows", limit{n: 10}, steps{
			gets("old", "ok"), fillMemory, gets("old", "ok ok ok ok ok ok ok ok ok quota"),
		}, &stats{allowed: 10, refused: 1}},
		{"ban", limit{n: 1, ban: true, fail: "open"}, steps{
			gets("old", "ok"), fillMemory, afterFresh, gets("old", "quota banned banned"),
		}, &stats{allowed: 1, refused: 1, banned: 2}},
		{"overrides", limit{n: 3}, steps{
			gets("old", "ok"), fillMemory, afterFresh, override("old", 1), override("eve", "BLOCK"), override("vip", "OPEN"), override("198.51.100.0/24", "BLOCK"),
			gets("old", "quota"), gets("eve", "blocked"), gets("vip", "exempt"), gets("198.51.100.7", "blocked"),
		}, &stats{allowed: 2, refused: 1, banned: 2}},
	}},

	{name: "full memory, --fail open", fail: "open", rows: []row{
		{"no FAIL", limit{n: 1}, steps{
			gets("old", "ok"), fillMemory, either(onRESP, gets(fresh, "oom"), gets(fresh, "open open")), gets("old", "quota"),
		}, nil},
		{"error", limit{n: 1, fail: "error"}, steps{
			fillMemory, gets(fresh, "oom"),
		}, nil},
		{"closed", limit{n: 1, fail: "closed"}, steps{
			fillMemory, gets(fresh, "closed"),
		}, nil},
	}},

	{name: "no quorum", rows: []row{
		{"no FAIL", limit{n: 1}, steps{
			loseQuorum, gets("ann", "down"),
		}, nil},
		{"open", limit{n: 1, fail: "open"}, steps{
			gets("ann", "ok"), loseQuorum, gets("ann", "open open"),
		}, nil},
		{"closed", limit{n: 1, fail: "closed"}, steps{
			loseQuorum, gets("ann", "closed"),
		}, nil},
		{"local has a third of what is left", limit{n: 6, fail: "local"}, steps{
			gets("old", "ok ok ok"), loseQuorum, gets("old", "local local-refused"), gets("bob", "local local local-refused"),
		}, nil},
		{"local keeps bans", limit{n: 1, fail: "local", ban: true}, steps{
			gets("ann", "ok quota banned"), override("ann", 30), loseQuorum, gets("ann", "banned"),
		}, nil},
		{"open keeps bans", limit{n: 1, fail: "open", ban: true}, steps{
			gets("ann", "ok quota banned"), loseQuorum, gets("ann", "banned"), gets("bob", "open"),
		}, nil},
		{"shadow", limit{n: 1, shadow: true}, steps{
			loseQuorum, gets("ann", "open open"),
		}, nil},
		{"shadow before closed", limit{n: 1, shadow: true, fail: "closed"}, steps{
			loseQuorum, gets("ann", "open open"),
		}, nil},
	}},

	{name: "no quorum, --fail local", fail: "local", rows: []row{
		{"no FAIL", limit{n: 6}, steps{
			gets("old", "ok ok ok"), loseQuorum, gets("old", "local local-refused"), gets("bob", "local local local-refused"),
		}, nil},
		{"overrides", limit{n: 3}, steps{
			override("ann", 6), override("vip", "OPEN"), override("198.51.100.0/24", "BLOCK"), loseQuorum,
			gets("ann", "local local local-refused"), gets("vip", "exempt exempt"), gets("198.51.100.7", "blocked"),
		}, nil},
		{"error", limit{n: 1, fail: "error"}, steps{
			loseQuorum, gets("ann", "down"),
		}, nil},
	}},
}
