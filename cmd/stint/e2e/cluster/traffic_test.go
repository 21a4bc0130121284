//go:build unix

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// traffic is clients that use all values under some hash tags through all nodes, and their history.
type traffic struct {
	s      *sharded
	keys   []*tracked
	begun  time.Time
	serial atomic.Int64
	rounds [clients]atomic.Int64 // pipelines that each client has finished
	stop   func()

	mu    sync.Mutex // also for what the keys have seen
	count [3]int     // by outcome
	wrong []string
}

// tracked is a value under a hash tag.
type tracked struct {
	*value
	tag   string
	first string // reply of a constant
	ops   []porcupine.Operation
}

func (k *tracked) String() string { return fmt.Sprintf("%s%s-db%d", k.tag, k.name, k.db) }

// request is an access that is yet to be sent.
type request struct {
	key  *tracked
	verb accessVerb
}

// startTraffic stores all values, and starts clients that use them until check.
func startTraffic(s *sharded, tags ...string) *traffic {
	s.T.Helper()
	tr := &traffic{s: s, begun: time.Now()}
	tr.serial.Store(1)
	first := s.nodes[0]
	for _, p := range valuePolicies() {
		first.Must(strings.Fields("POLICY SET " + p)...)
	}
	for _, tag := range tags {
		for i := range values {
			k := &tracked{value: &values[i], tag: tag}
			if k.setup != "" {
				commands, _ := k.commands(k.setup, tag, 0)
				for _, c := range commands {
					first.Must(c...)
				}
			}
			if k.write != "" {
				k.ops = append(k.ops, porcupine.Operation{Input: access{verb: writes, n: 1}})
			}
			tr.keys = append(tr.keys, k)
		}
	}
	tr.visit(first)
	tr.stop = spawn(s.T, seeded(s.T), tr.client)
	return tr
}

// client sends pipelines to one node, whatever becomes of that: the clients of a deposed leader are those at risk.
func (tr *traffic) client(ctx context.Context, id int, r *rand.Rand) {
	w := tr.s.connect(tr.s.nodes[id%len(tr.s.nodes)])
	defer w.Close()
	for think(ctx, r, 4*pace) {
		var pipeline []request
		for _, i := range r.Perm(len(tr.keys))[:1+r.IntN(12)] {
			k := tr.keys[i]
			verb := reads
			switch change := k.read == "" || r.IntN(3) > 0; {
			case change && k.count != "":
				verb = counts
			case change && k.write != "":
				verb = writes
			}
			pipeline = append(pipeline, request{k, verb})
		}
		tr.send(id, w, pipeline...)
		tr.rounds[id].Add(1)
	}
}

// flow waits until every client has sent so many more pipelines, and has their replies or has given up.
func (tr *traffic) flow(pipelines int64) {
	tr.s.T.Helper()
	var want [clients]int64
	for id := range want {
		want[id] = tr.rounds[id].Load() + pipelines
	}
	for id := range want {
		tr.s.Eventually("the clients go on", func() bool { return tr.rounds[id].Load() > want[id] })
	}
}

// visit has a node decide on every key.
func (tr *traffic) visit(n *node) {
	tr.s.T.Helper()
	w := tr.s.connect(n)
	defer w.Close()
	var open []request
	for _, k := range tr.keys {
		if k.count != "" {
			open = append(open, request{k, counts})
		} else {
			open = append(open, request{k, reads})
		}
	}
	if !testnet.Await(patience, func() bool { open = tr.send(clients, w, open...); return len(open) == 0 }) {
		tr.s.T.Fatalf("node %s does not decide on %v in %v", n.Name, open, patience)
	}
}

// send sends a pipeline, records what became of each request, and returns those that were not decided.
func (tr *traffic) send(client int, w *harness.Conn, pipeline ...request) (open []request) {
	var commands [][]string
	accesses, replyAt := make([]access, len(pipeline)), make([]int, len(pipeline))
	for i, q := range pipeline {
		accesses[i] = access{verb: q.verb, n: tr.serial.Add(1), resendable: q.verb == counts && q.key.resendable}
		text := map[accessVerb]string{counts: q.key.count, writes: q.key.write, reads: q.key.read}[q.verb]
		own, reply := q.key.commands(text, q.key.tag, accesses[i].n)
		replyAt[i], commands = len(commands)+reply, append(commands, own...)
	}
	called := time.Since(tr.begun)
	replies, all, _ := exchange(w, 4*callTimeout, commands...)
	returned := time.Since(tr.begun)
	if all != harness.Decided {
		w.Close() // the rest of the pipeline may have been refused, and its SELECT with it
	}

	tr.mu.Lock()
	defer tr.mu.Unlock()
	for i, q := range pipeline {
		a, o := accesses[i], all
		if replyAt[i] < len(replies) {
			o = outcomeOf(replies[replyAt[i]])
		}
		tr.count[o]++
		if o != harness.Decided {
			open = append(open, q)
		} else if !q.key.take(&a, replies[replyAt[i]]) {
			tr.wrong = append(tr.wrong, fmt.Sprintf("%s of %v at %s after %v: unexpected reply %q", q.verb, q.key, w.Addr(), returned, fmt.Sprint(replies[replyAt[i]])))
			continue
		}
		a.unknown = o == harness.Unknown
		if o != harness.NotApplied && !q.key.constant() {
			q.key.ops = append(q.key.ops, porcupine.Operation{ClientId: client, Input: a, Call: int64(called), Return: int64(returned), Metadata: w.Addr()})
		}
	}
	return open
}

// take puts a reply into an access, and reports whether it can be one.
func (k *tracked) take(a *access, reply any) (ok bool) {
	if _, failed := reply.(harness.ReplyError); failed || a.verb == writes {
		return !failed
	}
	if k.timed {
		a.left, _ = at(4)(reply)
	}
	text := fmt.Sprint(reply)
	if k.number != nil {
		a.n, ok = k.number(reply)
		text = fmt.Sprint(a.n)
	} else {
		a.n, ok = whole(reply)
		if k.constant() {
			ok = reply != nil
		}
	}
	if !k.constant() {
		return ok
	}
	k.first = cmp.Or(k.first, text)
	return ok && text == k.first
}

// check stops the clients, has these nodes decide on every key once more, and says what is wrong with the history.
func (tr *traffic) check(nodes ...*node) (wrong []string) {
	tr.s.T.Helper()
	tr.stop()
	for _, n := range nodes {
		tr.visit(n)
	}
	tr.s.T.Logf("%d decided, %d not applied, %d unknown", tr.count[harness.Decided], tr.count[harness.NotApplied], tr.count[harness.Unknown])
	wrong = slices.Clone(tr.wrong[:min(len(tr.wrong), 10)])
	for _, k := range tr.keys {
		switch checkTally(k.ops) {
		case porcupine.Illegal:
			wrong = append(wrong, fmt.Sprintf("%v: no order of its %d operations gives these replies; see %s", k, len(k.ops), tr.keep(k)))
		case porcupine.Unknown:
			wrong = append(wrong, fmt.Sprintf("%v: %d operations could not be checked in %d steps: %s", k, len(k.ops), maxSteps, unchecked))
		}
	}
	return wrong
}

// keep writes the history of a key to a file.
func (tr *traffic) keep(k *tracked) (path string) {
	var text strings.Builder
	for _, op := range k.ops {
		fmt.Fprintf(&text, "%v – %v\tclient %d\t%v\t(%v)\n", time.Duration(op.Call), time.Duration(op.Return), op.ClientId, op.Input, op.Metadata)
	}
	path = filepath.Join(tr.s.keep(), k.String()+".txt")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		tr.s.T.Error(err)
	}
	return path
}
