//go:build (integration || packages) && unix && !race

package conformance

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	stint "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// This part of the failure table has what a client decides alone, by the rule in docs/operate/failures.md#failure-modes.
// One cluster goes through all phases. Each row is an application that starts in one, and gets requests in that or a later one.

// instance is a process of an application, whose middleware follows the policies' failure modes.
type instance interface {
	requirePolicies(names ...string) raised
	sendRequest(both [2]check) outcome
}

// raised is the result of require, by the name that the error has in Python and Node.
type raised string

const (
	raisesNothing       raised = "nothing"
	raisesUnknownPolicy raised = "UnknownPolicy"
	raisesAuthError     raised = "AuthError"
)

type phase int

const (
	whileHealthy phase = iota
	whileFull
	whileLeaderless
	whileUnreachable
)

type login struct{ user, password string }

var (
	rightLogin    = login{"app", "secret"}
	wrongPassword = login{"app", "outdated"}
	firstKeysOnly = login{"narrow", "secret"}
	noCommands    = login{"idle", "secret"}
)

const requireUsers = `user default on nopass ~* &* +@all
user app on >secret ~* +@limiter +@connection -@admin
user narrow on >secret ~first-* +@limiter +@connection -@admin
user idle on >secret ~* +@connection -@admin
`

// everyKind has the limits that a check at no cost could trip over, or leave a trace in.
var everyKind = []string{"first-closed", "slots", "queue", "billed", "billed@pro", "prepaid", "token-bucket:1:1/h"}

func requireFiles() files {
	f := pairFiles()
	f.users = requireUsers
	f.policies = append(f.policies,
		"slots: {concurrency: {limit: 1, ttl: 1h}}",
		"queue: {leaky-bucket: {capacity: 1, rate: 1/h}}",
		"billed: {calendar-window: {limit: 1, period: month}, history: 2, fail: closed, tiers: {pro: {limit: 2}}}",
		"prepaid: {calendar-window: {limit: 0, period: month}}")
	return f
}

type requireRow struct {
	name     string
	login    login     // by default rightLogin
	policies [2]string // of its requests

	starts   phase
	requires []string // by default the policies
	raises   raised   // "": it does not call require
	checks   bool     // it gets one request at its start

	serves phase
	want   outcome // of every request; failed stands for any 503
	spends bool    // the second limit counts, and so denies the last request
}

func requireRows() []requireRow {
	open := [2]string{"first-open", "second-open"}
	unset := [2]string{"first-unset", "second-unset"}
	closed := [2]string{"first-closed", "second-open"}
	rows := []requireRow{
		{name: "wrong password", login: wrongPassword, policies: open, raises: raisesAuthError, want: failed},
		{name: "wrong password without require", login: wrongPassword, policies: open, want: failed},
		{name: "no right to a key", login: firstKeysOnly, policies: open, raises: raisesAuthError, want: failed},
		{name: "no right to the commands", login: noCommands, policies: open, raises: raisesAuthError, want: failed},
		{name: "unknown policy", policies: [2]string{"typo", "second-unset"}, raises: raisesUnknownPolicy, want: passed, spends: true},
		{name: "unknown policy beside a closed one", policies: [2]string{"typo", "second-closed"}, raises: raisesUnknownPolicy, want: passed, spends: true},
		{name: "no right, and no quorum", login: firstKeysOnly, policies: open, starts: whileLeaderless, raises: raisesAuthError, serves: whileLeaderless, want: failed},
	}
	unreachable := []requireRow{
		{name: "never heard of", policies: closed, want: passed},
		{name: "another policy required", policies: closed, requires: []string{"second-closed"}, raises: raisesNothing, want: passed},
		{name: "only checked", policies: closed, checks: true, want: failed},
		{name: "required among every kind", policies: closed, requires: everyKind, raises: raisesNothing, want: failed},
		{name: "required with a tier", policies: [2]string{"billed", "second-open"}, requires: []string{"billed@pro"}, raises: raisesNothing, want: failed},
		{name: "required without its tier", policies: [2]string{"billed@pro", "second-open"}, requires: []string{"billed"}, raises: raisesNothing, want: failed},
		{name: "required after an unknown policy", policies: closed, requires: []string{"typo", "first-closed"}, raises: raisesUnknownPolicy, want: failed},
		{name: "required with full memory", policies: closed, starts: whileFull, raises: raisesNothing, want: failed},
		{name: "required without a quorum", policies: closed, starts: whileLeaderless, raises: raisesNothing, want: failed},
		{name: "required without a quorum", policies: open, starts: whileLeaderless, raises: raisesNothing, want: passed},
		{name: "required without a quorum", policies: unset, starts: whileLeaderless, raises: raisesNothing, want: passed},
		{name: "required too late", policies: closed, starts: whileUnreachable, raises: raisesNothing, want: passed},
	}
	for _, fails := range []pair{{"", "open"}, {"error", ""}, {"closed", ""}, {"open", "closed"}, {"", "local"}} {
		row := requireRow{name: "only required", policies: [2]string{policyName(0, fails[0]), policyName(1, fails[1])}, raises: raisesNothing, want: passed}
		if closesInClient(fails, "error") {
			row.want = failed
		}
		unreachable = append(unreachable, row)
	}
	for _, row := range unreachable {
		row.name = "unreachable, " + row.name
		row.serves = whileUnreachable
		rows = append(rows, row)
	}
	return rows
}

func TestFailureRuleWithRequire(t *testing.T) {
	for name, fault := range map[string]testnet.Fault{"closed port": {Refuse: true}, "silent server": {Hold: true}} {
		t.Run(name, func(t *testing.T) {
			topology{size: shares}.deploy(t, requireFiles(), "error", func(_ *testing.T, d *deployment) {
				start := func(as login) instance {
					return d.newGoInstance(stint.Options{Username: as.user, Password: as.password})
				}
				d.runRequireTable(map[string]func(login) instance{"Go": start}, func() { d.cluster.SetFault("client", d.entry.Name, fault) })
			})
		})
	}
}

// newGoInstance returns an application of the entry node.
func (d *deployment) newGoInstance(options stint.Options) goInstance {
	options.Addrs = []string{d.entry.Addr()}
	options.Dial = d.cluster.Dialer("client")
	options.FlushTimeout = time.Millisecond // the outage outlasts the client
	limits, err := stint.New(options)
	must(d.t, err)
	d.t.Cleanup(func() { _ = limits.Close() })
	return goInstance{limits}
}

type requireCell struct {
	requireRow
	instance
	kind, key string
}

// runRequireTable runs every row with each kind of application. disconnect makes the entry node unreachable.
func (d *deployment) runRequireTable(kinds map[string]func(login) instance, disconnect func()) {
	var cells []requireCell
	for kind, start := range kinds {
		for _, row := range requireRows() {
			app := start(cmp.Or(row.login, rightLogin))
			cells = append(cells, requireCell{requireRow: row, instance: app, kind: kind, key: fmt.Sprint(keyMark, len(cells))})
		}
	}
	runPhase := func(now phase, atOnce int) {
		eachBy(atOnce, cells, func(c requireCell) { c.runPhase(d.t, now) })
	}
	runPhase(whileHealthy, realTimeWorkers)
	d.checkRequireIsFree()
	d.fillMemory()
	runPhase(whileFull, realTimeWorkers)
	d.freeMemory()
	d.loseQuorum()
	runPhase(whileLeaderless, len(cells)) // from here on they only wait for their timeouts
	disconnect()
	runPhase(whileUnreachable, len(cells))
}

func (c requireCell) String() string { return fmt.Sprintf("%s, %s, %v", c.kind, c.name, c.policies) }

func (c requireCell) runPhase(t *testing.T, now phase) {
	both := [2]check{{Policy: c.policies[0], Key: c.key}, {Policy: c.policies[1], Key: c.key}}
	if now == c.starts && c.raises != "" {
		names := c.requires
		if names == nil {
			names = c.policies[:]
		}
		if got := c.requirePolicies(names...); got != c.raises {
			t.Errorf("%s: require raises %s, want %s", c, got, c.raises)
		}
	}
	if now == c.starts && c.checks {
		if got := c.sendRequest(both); got != passed {
			t.Errorf("%s: the first request gets %s", c, got)
		}
	}
	if now != c.serves {
		return
	}
	var got []outcome
	for range requestsPerCell { // enough to open a circuit breaker
		got = append(got, c.sendRequest(both))
	}
	if c.spends {
		if last := got[limitSizes[1]]; last != denied {
			t.Errorf("%s: the last request gets %s", c, last)
		}
		got = got[:limitSizes[1]]
	}
	differs := func(o outcome) bool { return o != c.want && (c.want != failed || !is503(o)) }
	if slices.ContainsFunc(got, differs) {
		t.Errorf("%s: got %v, want only %s", c, got, c.want)
	}
}

// checkRequireIsFree checks that the key of require has used nothing, and is on no invoice.
func (d *deployment) checkRequireIsFree() {
	const key = "stint-require"
	for _, name := range everyKind {
		row, err := redis.Values(d.do("LIMIT", name, key, "0 PEEK"))
		if err != nil || row[1] != row[2] {
			d.t.Errorf("after require, %s has %v, %v; want its whole limit", name, row, err)
		}
	}
	if invoices := fmt.Sprint(d.entry.Must("USAGESCAN", "billed", "0", "COUNT", "10000")); invoices != "[0 100 []]" {
		d.t.Errorf("after require, USAGESCAN replies %s, want a complete scan without rows", invoices)
	}
}
