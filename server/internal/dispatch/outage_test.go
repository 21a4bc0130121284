package dispatch

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/resptest"
)

// commands are those on keys and policies.
var commands = command.NewTable(command.StoreCommands()...)

// node is one of three, with a store that decides until the node is cut off from the others.
type node struct {
	Asker
	store.Store // nil: only Run is called

	ks  *engine.Keyspace
	now int64 // unix ns
	cut bool
}

// newNode is cut off after lines, which all agree on.
func newNode(t *testing.T, mode policy.FailMode, lines ...string) *node {
	t.Helper()
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{ks: ks, now: 1_700_006_400_000_000_000} // when a second, a minute and an hour begin
	n.Asker.Store, n.Table, n.Mode, n.State = n, commands, mode, ks
	n.Nodes, n.Clock = func() int { return 3 }, func() int64 { return n.now }
	for _, line := range lines {
		if got := n.ask(t, line); got[0] == '-' {
			t.Fatalf("%s: %s", line, got)
		}
	}
	n.cut = true
	return n
}

func (n *node) Run(b *store.Batch) bool {
	if n.cut {
		b.Outcome, b.Why = store.NotApplied, "a test"
		return true
	}
	tx := n.ks.Begin(n.now)
	defer tx.End()
	b.Out, _ = (&command.Executor{Table: commands}).Execute(tx, b.Requests, b.Out)
	return true
}

// ask is the answer to one command, "error" if it is that none can be had.
func (n *node) ask(t *testing.T, line string) string {
	t.Helper()
	args := bytes.Fields([]byte(line))
	cmd, wrong := commands.Find(args)
	if wrong != "" {
		t.Fatalf("%s: %s", line, wrong)
	}
	b := NewBatch()
	b.Requests = []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}
	outcome := n.Ask(b)
	text, rest := resptest.Text(t, b.Out)
	if down := strings.HasPrefix(text, "-CLUSTERDOWN "); down != (outcome == store.NotApplied) || len(rest) > 0 {
		t.Fatalf("%s: outcome %d for %q", line, outcome, b.Out)
	} else if down {
		return "error"
	}
	return text
}

// state is all that was agreed on: keys and policies.
func (n *node) state(t *testing.T) string {
	t.Helper()
	f, err := n.ks.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var all []byte
	for more := true; more; {
		all, more = f.Append(all, 1<<20)
	}
	return string(all)
}

// hint ends the error for a policy that cannot be.
const hint = ": create it with POLICY SET, or give a limit in its place, like token-bucket:20:100/m"

// onePolicyOfEachMode are policies called after what they say, and one that says nothing.
var onePolicyOfEachMode = []string{
	"POLICY SET error token-bucket 9 1 FAIL error", "POLICY SET open token-bucket 9 1 FAIL open", "POLICY SET closed token-bucket 9 1 FAIL closed",
	"POLICY SET local token-bucket 9 1 FAIL local", "POLICY SET unsaid token-bucket 9 1",
}

// answers that the modes give to one unit of nine.
var modeAnswers = map[string]string{
	"error": "error", "open": "[:1 :9 :0 :0 :0 +open]", "closed": "[:0 :9 :0 :1000 :0 +closed]", "local": "[:1 :3 :2 :0 :3000 +local]",
}

func TestAPolicysFailureModeComesBeforeTheServers(t *testing.T) {
	for _, server := range policy.FailModes {
		c := newNode(t, server, onePolicyOfEachMode...)
		for _, own := range policy.FailModes {
			if got, want := c.ask(t, "LIMIT "+own.String()+" k"), modeAnswers[own.String()]; got != want {
				t.Errorf("--fail %s, FAIL %s: %s, want %s", server, own, got, want)
			}
		}
		for _, none := range []string{"unsaid", "token-bucket:9:1"} {
			if got, want := c.ask(t, "LIMIT "+none+" k"), modeAnswers[server.String()]; got != want {
				t.Errorf("--fail %s, %s: %s, want %s", server, none, got, want)
			}
		}
	}
}

// TestEachLimitFollowsItsOwnMode tries every pair in both orders, with a lease in between, whose ID has to be passed over.
func TestEachLimitFollowsItsOwnMode(t *testing.T) {
	modes := []string{"open", "local", "closed", "error"}
	c := newNode(t, policy.FailOpen, append(onePolicyOfEachMode, "POLICY SET jobs concurrency 9 30 FAIL open")...)
	for _, a := range modes {
		for _, b := range modes {
			rows := map[string]string{
				"open": "[open :1 :9 :0 :0 :0 +open]", "local": "[local :1 :3 :2 :0 :3000 +local]",
				"closed": "[closed :0 :9 :0 :1000 :0 +closed]", "error": "[error :1 :9 :0 :0 :0 +error]",
			}
			head := ":1 :-1 :0"
			if a == "closed" || b == "closed" {
				head, rows["local"] = ":0 :2 :1000", "[local :1 :3 :3 :0 :0 +local]" // the share is not charged
			}
			if a == "closed" {
				head = ":0 :0 :1000"
			}
			want := fmt.Sprintf("[%s [%s [jobs :1 :9 :0 :0 :0 +open nil] %s]]", head, rows[a], rows[b])
			if (a == "error" || b == "error") && a != "closed" && b != "closed" {
				want = "error"
			}
			if got := c.ask(t, fmt.Sprintf("LIMITALL %[1]s first-%[2]s 1 jobs k 1 ID id %[2]s second-%[1]s 1", a, b)); got != want {
				t.Errorf("%s and %s:\n got %s\nwant %s", a, b, got, want)
			}
		}
	}
}

func TestADenialOutranksAConflictOfIDsInALocalShare(t *testing.T) {
	c := newNode(t, policy.FailOpen, onePolicyOfEachMode...)
	c.ask(t, "LIMITALL local k 1 ID x")
	if got := c.ask(t, "LIMITALL local k 2 ID x closed k 1 ID x"); !strings.HasPrefix(got, "[:0 :1 :1000 ") {
		t.Errorf("%s, want a denial by the second limit", got)
	}
}

func TestALocalShareDeniesBesideALimitInModeError(t *testing.T) {
	c := newNode(t, policy.FailOpen, onePolicyOfEachMode...)
	for range 3 {
		if got := c.ask(t, "LIMITALL error k 1 local k 1"); got != "error" {
			t.Fatalf("within the share: %s", got)
		}
	}
	if got, want := c.ask(t, "LIMITALL error k 1 local k 1"), "[:0 :1 :3000 [[error :1 :9 :0 :0 :0 +error] [local :0 :3 :0 :3000 :9000 +local]]]"; got != want {
		t.Errorf("beyond the share:\n got %s\nwant %s", got, want)
	}
}

func TestAResentCheckTakesOneUnitOfAShare(t *testing.T) {
	c := newNode(t, policy.FailOpen, onePolicyOfEachMode...)
	for range 5 {
		if got := c.ask(t, "LIMITALL error k 1 ID x local k 1 ID x"); got != "error" {
			t.Fatalf("a resend: %s", got)
		}
	}
	if got, want := c.ask(t, "LIMITALL local k 1 ID x"), "[:1 :-1 :0 [[local :1 :3 :2 :0 :3000 +local]]]"; got != want {
		t.Errorf("after five attempts:\n got %s\nwant %s", got, want)
	}
}

// TestEveryDecisionHasAnAnswerInEveryMode fixes the answers of the modes open and closed.
func TestEveryDecisionHasAnAnswerInEveryMode(t *testing.T) {
	for _, c := range []struct{ line, open, closed string }{
		{"THROTTLE k 9 1", "[:1 :9 :0 :0 :0]", "[:0 :9 :0 :1000 :0]"},
		{"THROTTLE k 9 1 4 ATMOST", "[:4 :9 :0 :0 :0]", "[:0 :9 :0 :1000 :0]"},
		{"LEAK k 9 1", "[:1 :9 :0 :0 :0]", "[:0 :9 :0 :1000 :0]"},
		{"WINDOW k 9 1", "[:1 :9 :0 :0 :0]", "[:0 :9 :0 :1000 :0]"},
		{"CL.THROTTLE k 8 1 1", "[:0 :9 :0 :-1 :0]", "[:1 :9 :0 :1 :0]"},
		{"ACQUIRE k 9 30 ID a", "[:1 :9 :0 :0 :0 nil]", "[:0 :9 :0 :1000 :0 nil]"},
		{"ACQUIRE k 9 30 0 ID a", "[:1 :9 :0 :0 :0 nil]", "[:0 :9 :0 :1000 :0 nil]"},
		{"LIMIT token-bucket:9:1 k 99", "[:1 :9 :0 :0 :0 +open]", "[:0 :9 :0 :1000 :0 +closed]"},
		{"LIMIT token-bucket:9:1 k 4 ATMOST", "[:4 :9 :0 :0 :0 +open]", "[:0 :9 :0 :1000 :0 +closed]"},
		{"LIMIT token-bucket:9:1 k 4 PEEK", "[:1 :9 :0 :0 :0 +open]", "[:0 :9 :0 :1000 :0 +closed]"},
		{"LIMIT sliding-log:9:1 k", "[:1 :9 :0 :0 :0 +open]", "[:0 :9 :0 :1000 :0 +closed]"},
		{"LIMIT concurrency:9:30 k ID a", "[:1 :9 :0 :0 :0 +open nil]", "[:0 :9 :0 :1000 :0 +closed nil]"},
		{"LIMIT concurrency:9:30 k PEEK ID a", "[:1 :9 :0 :0 :0 +open nil]", "[:0 :9 :0 :1000 :0 +closed nil]"},
		// Nothing else is a decision.
		{"RENEW k a 30", "error", "error"},
		{"RELEASE k a", "error", "error"},
		{"REFUND k 1", "error", "error"},
		{"INSPECT k", "error", "error"},
		{"POLICY SET p token-bucket 1 1", "error", "error"},
		{"POLICY GET p", "error", "error"},
		// Wrong arguments get the error that they deserve.
		{"THROTTLE k 9 x", "-ERR invalid rate 'x': want N or N/P with P like 30s, m, 1h", "-ERR invalid rate 'x': want N or N/P with P like 30s, m, 1h"},
		{"ACQUIRE k 9 30 ID", "-" + check.ErrLeaseIDMissing, "-" + check.ErrLeaseIDMissing},
		{"LIMIT nope k", "[:1 :0 :0 :0 :0 +open]", "[:0 :0 :0 :1000 :0 +closed]"},
		{"LIMIT nope k 7 ATMOST", "[:7 :0 :0 :0 :0 +open]", "[:0 :0 :0 :1000 :0 +closed]"},
		{"LIMIT nope k ID a", "[:1 :0 :0 :0 :0 +open nil]", "[:0 :0 :0 :1000 :0 +closed nil]"},
		{"LIMIT no/pe k", "-ERR unknown policy 'no/pe'" + hint, "-ERR unknown policy 'no/pe'" + hint},
		{"LIMITALL nope k 1 nope j 1 ID a", "[:1 :-1 :0 [[nope :1 :0 :0 :0 :0 +open] [nope :1 :0 :0 :0 :0 +open nil]]]", "[:0 :0 :1000 [[nope :0 :0 :0 :1000 :0 +closed] [nope :0 :0 :0 :1000 :0 +closed nil]]]"},
		{"LIMIT token-bucket:9:1 k 99 ATMOST", "[:9 :9 :0 :0 :0 +open]", "[:0 :9 :0 :1000 :0 +closed]"},
		{"THROTTLE k 9 1 99 ATMOST", "[:9 :9 :0 :0 :0]", "[:0 :9 :0 :1000 :0]"},
		{"THROTTLE k 9 1 0 ATMOST", "[:0 :9 :0 :0 :0]", "[:0 :9 :0 :1000 :0]"},
	} {
		for mode, want := range map[policy.FailMode]string{policy.FailError: "error", policy.FailOpen: c.open, policy.FailClosed: c.closed} {
			node := newNode(t, mode)
			if got := node.ask(t, c.line); got != want {
				t.Errorf("--fail %s, %s:\n got %s\nwant %s", mode, c.line, got, want)
			}
		}
	}
}

// TestEachOfThreeNodesHasAThirdOfALimit has 3 of 9 units pass that are new to the outage,
// and 1 where 6 of 9 were used when all agreed last: a third of them is this node's.
func TestEachOfThreeNodesHasAThirdOfALimit(t *testing.T) {
	for _, c := range []struct{ decision, used string }{
		{"THROTTLE %s 9 1/h", "THROTTLE %s 9 1/h 6"},
		{"LEAK %s 9 1/h", "LEAK %s 9 1/h 6"},
		{"CL.THROTTLE %s 8 1 3600", "CL.THROTTLE %s 8 1 3600 6"},
		{"WINDOW %s 9 1h FIXED", "WINDOW %s 9 1h 6 FIXED"},
		{"WINDOW %s 9 1h", "WINDOW %s 9 1h 6"},
		{"WINDOW %s 9 1h", "WINDOW %s 9 1h 6 SLIDING"},
		{"WINDOW %s 9 1h SLIDING", "WINDOW %s 9 1h 6 LOG"},
		{"WINDOW %s 9 1h LOG", "WINDOW %s 9 1h 6 LOG"},
		{"ACQUIRE %s 9 1h", "ACQUIRE %s 9 1h 6"},
		{"LIMIT token-bucket:9:1/h %s", "LIMIT token-bucket:9:1/h %s 6"},
		{"LIMIT leaky-bucket:9:1/h %s", "LIMIT leaky-bucket:9:1/h %s 6"},
		{"LIMIT fixed-window:9:1h %s", "LIMIT fixed-window:9:1h %s 6"},
		{"LIMIT sliding-window:9:1h %s", "LIMIT sliding-window:9:1h %s 6"},
		{"LIMIT sliding-log:9:1h %s", "LIMIT sliding-log:9:1h %s 6"},
		{"LIMIT concurrency:9:1h %s", "LIMIT concurrency:9:1h %s 6"},
		{"LIMITALL fixed-window:9:1h %s 1", "LIMIT fixed-window:9:1h %s 6"},
	} {
		node := newNode(t, policy.FailLocal, fmt.Sprintf(c.used, "used"))
		before := node.state(t)
		for key, want := range map[string]int{"new": 3, "used": 1} {
			passed := 0
			for range 6 {
				reply := node.ask(t, fmt.Sprintf(c.decision, key))
				if strings.HasPrefix(reply, "[:1 ") != strings.HasPrefix(c.decision, "CL.") { // which replies 1 for a refusal
					passed++
				}
			}
			if passed != want {
				t.Errorf("%s: %d of a %s key pass, want %d", c.decision, passed, key, want)
			}
		}
		if node.state(t) != before {
			t.Errorf("%s: what was agreed on has changed", c.decision)
		}
	}
}

// TestManyWhoAskAtATimeGetOneShare has a node answer many clients side by side.
func TestManyWhoAskAtATimeGetOneShare(t *testing.T) {
	node := newNode(t, policy.FailLocal, "POLICY SET p fixed-window 30 1h")
	var passed atomic.Int64
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 10 {
				if strings.HasPrefix(node.ask(t, "LIMIT p k"), "[:1 ") {
					passed.Add(1)
				}
			}
		})
	}
	all.Wait()
	if got := fmt.Sprint(passed.Load(), node.Counts()); got != "10 [{p local 80 true}]" {
		t.Errorf("%s, want 10 of 80 to pass", got)
	}
}

// TestAnOutageLeavesNothingBehind has the next one begin with what is agreed on then.
func TestAnOutageLeavesNothingBehind(t *testing.T) {
	node := newNode(t, policy.FailLocal, "POLICY SET p fixed-window 9 1h")
	for range 2 {
		before := node.state(t)
		for i, want := range []string{"[:1 :3 :2 :0 :3600000 +local]", "[:1 :3 :1 :0 :3600000 +local]", "[:1 :3 :0 :0 :3600000 +local]", "[:0 :3 :0 :3600000 :3600000 +local]"} {
			if got := node.ask(t, "LIMIT p k"); got != want {
				t.Errorf("answer %d: %s, want %s", i, got, want)
			}
		}
		if node.state(t) != before {
			t.Error("what was agreed on has changed")
		}
		node.now += 3_600_000_000_000
		node.cut = false
		node.ask(t, "DBSIZE")
		if node.Outage() {
			t.Fatal("the outage goes on")
		}
		node.cut = true
	}
}

// TestALeaseFromBeforeAnOutageIsRenewed fails when who holds is told to stop because the
// nodes cannot agree.
func TestALeaseFromBeforeAnOutageIsRenewed(t *testing.T) {
	node := newNode(t, policy.FailLocal, "ACQUIRE jobs 3 30 3 ID a", "LIMIT concurrency:3:30 jobs 3 ID a")
	for _, c := range []struct{ line, want string }{
		{"ACQUIRE jobs 3 30 3 ID a", "[:1 :1 :-3 :0 :30000 a]"},
		{"ACQUIRE jobs 3 30 ID b", "[:0 :1 :-3 :30000 :30000 nil]"},
		{"LIMIT concurrency:3:30 jobs 3 ID a", "[:1 :1 :-3 :0 :30000 +local a]"},
	} {
		if got := node.ask(t, c.line); got != c.want {
			t.Errorf("%s: %s, want %s", c.line, got, c.want)
		}
	}
}

// TestWhatIsAboveAShareIsNotRefusedForEver fails when a caller gives up on a request that
// the limit allows once the nodes agree again.
func TestWhatIsAboveAShareIsNotRefusedForEver(t *testing.T) {
	node := newNode(t, policy.FailLocal)
	for _, c := range []struct{ line, want string }{
		{"THROTTLE k 9 1 4", "[:0 :3 :3 :1000 :0]"},
		{"THROTTLE k 9 1 10", "[:0 :3 :3 :-1 :0]"},
		{"CL.THROTTLE k 8 1 1 4", "[:1 :3 :3 :1 :0]"},
		{"LIMIT token-bucket:9:1 k 4", "[:0 :3 :3 :1000 :0 +local]"},
		{"LIMIT token-bucket:9:1 k 10", "[:0 :3 :3 :-1 :0 +local]"},
		{"LIMIT calendar-window:9:day k 10 ATMOST", "[:3 :3 :0 :0 :86400000 +local]"},
		{"LIMITALL token-bucket:9:1 k 4", "[:0 :0 :1000 [[token-bucket:9:1 :0 :3 :3 :1000 :0 +local]]]"},
	} {
		if got := node.ask(t, c.line); got != c.want {
			t.Errorf("%s: %s, want %s", c.line, got, c.want)
		}
	}
}

// TestAShadowRefusesNobodyInAnOutage asks a policy that only watches, alone and beside one
// that lets everybody pass.
func TestAShadowRefusesNobodyInAnOutage(t *testing.T) {
	for _, mode := range []policy.FailMode{policy.FailError, policy.FailClosed, policy.FailLocal} {
		node := newNode(t, mode, "POLICY SET watch token-bucket 3 1/h SHADOW", "POLICY SET open token-bucket 9 1 FAIL open", "POLICY SET jobs concurrency 3 1h SHADOW")
		for _, line := range []string{"LIMIT watch k", "LIMIT watch k", "LIMITALL open k 1 watch k 1", "LIMIT jobs k ID a", "LIMIT jobs k ID b"} {
			if got := node.ask(t, line); !strings.HasPrefix(got, "[:1 ") {
				t.Errorf("--fail %s, %s: %s", mode, line, got)
			}
		}
		if got := node.ask(t, "LIMIT jobs k ID b"); !strings.HasSuffix(got, " nil]") {
			t.Errorf("--fail %s: a lease that nobody holds has an id: %s", mode, got)
		}
	}
}

func TestWhoIsBannedStaysSoInAnOutage(t *testing.T) {
	node := newNode(t, policy.FailLocal, "POLICY SET p token-bucket 9 1 BAN 1 1h 1h", "LIMIT p k 10")
	for _, line := range []string{"LIMIT p k", "LIMITALL p k 1"} {
		if got := node.ask(t, line); !strings.Contains(got, ":3600000") || strings.HasPrefix(got, "[:1 ") {
			t.Errorf("%s: %s", line, got)
		}
	}
	if got := node.ask(t, "LIMIT p other"); !strings.HasPrefix(got, "[:1 ") {
		t.Errorf("another key: %s", got)
	}
}

// TestOnlyDecisionsMakeAModeActive: others get an error whatever the mode is, and that is no
// reason to wake somebody.
func TestOnlyDecisionsMakeAModeActive(t *testing.T) {
	node := newNode(t, policy.FailOpen, "POLICY SET own token-bucket 9 1 FAIL closed")
	var told []string
	node.Differs = func(policy string, mode policy.FailMode) { told = append(told, policy+" "+mode.String()) }
	node.ask(t, "DBSIZE")
	node.ask(t, "RENEW k a 30")
	if got := node.Counts(); len(got) != 0 || len(told) != 0 {
		t.Errorf("after commands that are no decisions: %v, %q", got, told)
	}
	node.ask(t, "THROTTLE k 1 1")
	node.ask(t, "LIMIT own k")
	node.ask(t, "LIMIT own k")
	if got := fmt.Sprint(node.Counts()); got != "[{ open 1 true} {own closed 2 true}]" || fmt.Sprint(told) != "[own closed]" {
		t.Errorf("%s, %q", got, told)
	}
}

// TestANodeWithoutAStateGoesByItsFile asks one that has just started and found nobody.
func TestANodeWithoutAStateGoesByItsFile(t *testing.T) {
	node := newNode(t, policy.FailError)
	if got := node.ask(t, "LIMIT web k"); got != "error" {
		t.Errorf("without a file: %s", got)
	}
	web := engine.NewPolicy(policy.Policy{Name: "web", Kind: limit.KindFixed, Limit: limit.Params{A: 7, C: 1e9}, Scale: 100, Fail: policy.FailOpen})
	node.File = func(name []byte) *engine.Policy {
		if string(name) == "web" {
			return &web
		}
		return nil
	}
	if got := node.ask(t, "LIMIT web k"); got != "[:1 :7 :0 :0 :0 +open]" {
		t.Errorf("by its file: %s", got)
	}
}
