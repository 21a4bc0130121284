//go:build compat && unix

package compat

import (
	"crypto/sha1"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const script = "return {redis.call('INCR',KEYS[1]),redis.call('THROTTLE',KEYS[2],5,'1/h'),ARGV[1]}"

// pipelines must get the same bytes through every node of a mixed cluster as from the release's leader.
// @ stands for a new key prefix, and ^ for the @ before a tier.
var pipelines = []string{
	"THROTTLE @a 100 1/d",
	"THROTTLE @a 2 1/d 2; THROTTLE @a 2 1/d; REFUND @a 1; PTTL @a; DEL @a; EXISTS @a",
	"LEAK @a 5 1/m; LEAK @a 5 1/m; WINDOW @b 1 1h LOG; WINDOW @b 1 1h LOG; CL.THROTTLE @c 5 1 60",
	"ACQUIRE @a 1 1m ID x; ACQUIRE @a 1 1m ID y; RENEW @a x 2m; RELEASE @a x",
	"LIMIT three @a 3; LIMIT three @a; LIMITALL three @b 1 fixed-window:2:1h @b 2; LIMITALL three @a 1 three @b 1",
	"POLICY SET @p 1 1/h; OVERRIDE SET @p k BLOCK; LIMIT @p k; OVERRIDE DEL @p k BLOCK; LIMIT @p k; POLICY DEL @p",
	"HSET @h f 1; HGETALL @h; ZADD @z 1.5 m; ZSCORE @z m; GET @none; GET @h",
	"HSET @fields b 1 a 2; HGETALL @fields; SADD @members b a; SMEMBERS @members",
	"WINDOW @a 2 1h; WINDOW @a 2 1h 2; TYPE @a",
	"SELECT 3; INCR @n; SELECT 0; GET @n",
	"SETRANGE @long 40000 x; GET @long; GET @long; GET @long; INCR @n; DEL @long", // the leader ends this batch early
	"MULTI; INCR @n; PING; HSET @h f 1; HGETALL @h; LIMIT three @a; OVERRIDE GET three @a; ZADD @z 1 m; SELECT 2; INCR @n; EXEC",
	fmt.Sprintf("INCR @n; EVAL %[1]q 2 @n @a x; MULTI; INCR @n; EXEC; MSET @b 1 @c 2; MULTI; EVAL %[1]q 2 @n @a y; EXEC; GET @n", script),
	fmt.Sprintf("SCRIPT FLUSH; SCRIPT EXISTS %[2]x; SCRIPT LOAD %[1]q; SCRIPT EXISTS %[2]x", script, sha1.Sum([]byte(script))),
	"WATCH @n; MULTI; INCR @n; EXEC; WATCH @n; INCR @n; MULTI; INCR @n; EXEC",
	"SETRANGE @s 2000 x; WATCH @s; MULTI; APPEND @s y; EXEC; WATCH @s; SETRANGE @s 5 z; MULTI; DEL @s; EXEC; GET @s; DEL @s",
	fmt.Sprintf("EVAL %[1]q 2 @n @a x; SCRIPT LOAD %[1]q; EVALSHA %[2]x 2 @n @a y; MULTI; EVALSHA %[2]x 2 @n @a z; EXEC", script, sha1.Sum([]byte(script))),

	// Grants and layers.
	"LIMIT credits @a; GRANT credits @a 5 ID x; GRANT credits @a 5 ID x; LIMIT credits @a 3; GRANT credits @a -1 ID y; CHECK credits @a 2; USAGE credits @a",
	"OVERRIDE SET plan @a BLOCK; OVERRIDE SET plan @a +50 KEEPBLOCK; OVERRIDE SET plan @a x2 FOR 1h KEEPBLOCK; OVERRIDE GET plan @a; LIMIT plan^pro @a; " +
		"OVERRIDE DEL plan @a BLOCK; LIMIT plan^pro @a; OVERRIDE DEL plan @a TOP; LIMIT plan^team @a",

	// Kept grants, overage and saved counts.
	"LIMIT wallet @a; GRANT wallet @a 9 ID x KEEP; LIMIT wallet @a 8 ID y; SETTLE wallet:@a y 3; USAGE wallet @a",
	"LIMIT sold^pro @a 4000; GRANT sold @a 50 ID x; LIMIT sold @a 10; OVERRIDE SET sold @a 10 day; LIMIT sold @a; OVERRIDE DEL sold @a; LIMIT sold @a; USAGE sold @a",

	// The undo of a calendar edit.
	"POLICY SET @p calendar-window 9 month; LIMIT @p k 2; POLICY SET @p calendar-window 9 year; LIMIT @p k; " +
		"POLICY SET @p calendar-window 9 month; LIMIT @p k; OVERRIDE SET @p k 50 year FOR 1d; LIMIT @p k; USAGE @p k; POLICY DEL @p",
}

// frontEnds check a key against a limit of 3 and return an HTTP status.
var frontEnds = map[string]func(n *node, key string) int{
	"/check, inline limit": func(n *node, key string) int { return n.check("/key", key) },
	"/check, policy":       func(n *node, key string) int { return n.check("/policy", key) },
	"Envoy":                func(n *node, key string) int { return n.envoy("user", key) },
	"/limit, policy": func(n *node, key string) int {
		resp, _ := n.request(n.http+"/limit/three/"+key, "")
		return resp.StatusCode
	},
	"/limit, inline limit": func(n *node, key string) int {
		resp, _ := n.request(n.http+"/limit/fixed-window:3:1d/"+key, "")
		return resp.StatusCode
	},
	"/v1/check": func(n *node, key string) int {
		resp, body := n.request(n.http+"/v1/check", fmt.Sprintf(`{"checks":[{"policy":"three","key":%[1]q},{"policy":"exact","key":%[1]q}]}`, key))
		if strings.HasPrefix(body, `{"allowed":false`) {
			return http.StatusTooManyRequests
		}
		return resp.StatusCode
	},
}

// traffic is what clients send at each step of a rolling upgrade.
type traffic struct {
	keys   int
	want   map[pipelineIn]string
	usedUp []func(*node) // verify the limits that this and earlier steps have used up

	unsettled []func(*node) // settle the receipts of the last step
	sidecars  deployment
}

type pipelineIn struct {
	proto    int
	commands string
}

func (tr *traffic) newKey() string {
	tr.keys++
	return fmt.Sprintf("t%05d", tr.keys)
}

func (tr *traffic) send(n *node, p pipelineIn) string {
	key := tr.newKey()
	commands := strings.NewReplacer("@", key, "^", "@").Replace(p.commands)
	return strings.ReplaceAll(n.pipeline(p.proto, commands), key, "@")
}

// recordTraffic takes the expected replies from a leader, which forwards nothing.
func recordTraffic(leader *node) *traffic {
	tr := &traffic{want: map[pipelineIn]string{}}
	for _, commands := range slices.Concat(pipelines, checkPipelines) {
		for _, p := range []pipelineIn{{2, commands}, {3, commands}} {
			tr.want[p] = tr.send(leader, p)
			if tr.want[p] == "" || strings.Contains(tr.want[p], "-ERR") {
				leader.t.Fatalf("%s: %s: %.300q", leader, commands, tr.want[p])
			}
		}
	}
	return tr
}

func (tr *traffic) run(d deployment) {
	tr.compareReplies(d, pipelines)
	tr.acrossNodes(d)
}

// compareReplies sends recorded pipelines through every node.
func (tr *traffic) compareReplies(d deployment, recorded []string) {
	for _, n := range d {
		for _, commands := range recorded {
			for _, p := range []pipelineIn{{2, commands}, {3, commands}} {
				if got := tr.send(n, p); got != tr.want[p] {
					n.t.Fatalf("wrong reply from %s in RESP%d to %s\n got %.2000q\nwant %.2000q", n, p.proto, p.commands, got, tr.want[p])
				}
			}
		}
	}
}

// acrossNodes checks what three nodes must have in common, also if they are of different shards.
func (tr *traffic) acrossNodes(d deployment) {
	tr.compareReplies(d, checkPipelines)
	tr.throughSidecars(d[0])
	tr.shareLimits(d)
	tr.shareReceipts(d)
	tr.shareCounts(d)
	tr.shareMessages(d)
	tr.operate(d)
}

// operate blocks and unblocks a key through every node, with the CLI of the release and the current one.
func (tr *traffic) operate(d deployment) {
	for _, n := range d {
		for _, cli := range []*build{newest, current} {
			key := tr.newKey()
			stored := "three:header:X-Api-Key=" + key
			cli.run(n.t, "block", stored, "--for", "1h", "--addr", n.addr)
			blocked := n.check("/policy", key)
			if out, err := cli.try(n.t, "why", stored, "--addr", n.addr); !strings.Contains(strings.ToLower(out), "blocked") {
				n.t.Errorf("%s: why of %s prints %q: %v", n, cli.name, out, err)
			}
			cli.run(n.t, "unblock", stored, "--addr", n.addr)
			if unblocked := n.check("/policy", key); blocked == http.StatusOK || unblocked != http.StatusOK {
				n.t.Errorf("%s, CLI of %s: %d after block, %d after unblock", n, cli.name, blocked, unblocked)
			}
		}
	}
}

// shareLimits uses a limit up with one request through each node, so all builds must derive the same key.
func (tr *traffic) shareLimits(d deployment) {
	for name, request := range frontEnds {
		key := tr.newKey()
		expect := func(n *node, want int) {
			if got := request(n, key); got != want {
				n.t.Errorf("%s: %s, key %s: %d, want %d", n, name, key, got, want)
			}
		}
		for _, n := range d {
			expect(n, http.StatusOK)
		}
		tr.usedUp = append(tr.usedUp, func(n *node) { expect(n, http.StatusTooManyRequests) })
	}
	for _, n := range d {
		for _, verify := range tr.usedUp {
			verify(n)
		}
	}
}

// shareCounts checks that every node reports what the leader has counted.
//
// TOP samples one decision in 32 once a part of the keyspace has had 32 within 100 ms, and on a frozen clock that is
// all of them. So the key is denied often enough to be sampled, and the nodes must agree on its estimate.
func (tr *traffic) shareCounts(d deployment) {
	const denied = 500
	p := tr.newKey()
	d[0].pipeline(2, "SELECT 9; POLICY SET "+p+" 2 1/d"+repeat(2+denied, "; LIMIT "+p+" k"))
	// A node that answers late is left out for some seconds.
	await := func(n *node, query, want string) (reply string) {
		if !testnet.Await(testnet.Patience, func() bool {
			reply = fmt.Sprint(n.do("SELECT 9; " + query))
			return strings.Contains(reply, want)
		}) {
			n.t.Fatalf("%s: %s = %.600s, want %q in it", n, query, reply, want)
		}
		return reply
	}
	estimates := map[int]bool{}
	for _, n := range d {
		await(n, "STATS "+p, fmt.Sprint("allowed 2 refused ", denied))
		await(n, "REFUSALS "+p+":k", fmt.Sprint("refused ", denied))
		await(n, "REFUSALS FIND "+p, p+":k")
		_, row, _ := strings.Cut(await(n, "TOP DENIED 100", p+":k "), p+":k ")
		var estimate, bound int
		if _, err := fmt.Sscanf(row, "%d %d]", &estimate, &bound); err != nil || estimate-bound > denied || estimate+bound < denied {
			n.t.Errorf("%s: TOP estimates %d denials as %d ± %d: %v", n, denied, estimate, bound, err)
		}
		estimates[estimate] = true
	}
	if len(estimates) > 1 {
		d[0].t.Errorf("%v disagree on the estimate of TOP: %v", d, estimates)
	}
}

// shareMessages publishes from every node to every node.
func (tr *traffic) shareMessages(d deployment) {
	for _, to := range d {
		channel := tr.newKey()
		c, err := redis.Dial("tcp", to.addr, redis.DialReadTimeout(testnet.Patience))
		must(to.t, err)
		defer c.Close()
		_, err = c.Do("SUBSCRIBE", channel)
		must(to.t, err)
		for _, from := range d {
			from.do("PUBLISH " + channel + " " + from.name)
			if got, err := redis.Strings(c.Receive()); err != nil || got[2] != from.name {
				to.t.Errorf("a message from %s to %s: %q, %v", from, to, got, err)
			}
		}
	}
}
